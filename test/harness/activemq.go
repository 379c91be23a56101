package harness

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// activeMQStartLimit is for a Java VM, which needs some seconds of CPU time.
const activeMQStartLimit = 3 * time.Minute

// activeMQClassPath has the libraries of Debian's activemq. Its MQTT connector also needs those of libmqtt-client-java,
// on which the package does not depend.
var activeMQClassPath = []string{
	"/usr/share/activemq/lib/*", "/usr/share/java/mqtt-client.jar", "/usr/share/java/hawtdispatch.jar",
	"/usr/share/java/hawtdispatch-transport.jar", "/usr/share/java/slf4j-simple.jar",
}

// ActiveMQServer is a running ActiveMQ Classic.
type ActiveMQServer struct {
	*Process
	Address string // host:port for MQTT
}

// ActiveMQ starts Debian's ActiveMQ Classic with its default store and one connector, for MQTT on loopback. It returns
// when the broker accepts clients. Data and log go to dir, which must exist.
func ActiveMQ(ctx context.Context, dir string) (*ActiveMQServer, error) {
	ports, err := FreePorts(1)
	if err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(dir, "activemq.log"))
	if err != nil {
		return nil, err
	}
	defer log.Close() // the process has its own descriptor
	s := &ActiveMQServer{Address: fmt.Sprint("127.0.0.1:", ports[0])}
	s.Process, err = StartProcess(ctx, ProcessOptions{Path: "java", Dir: dir, Log: log, Args: []string{
		"-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", // to start fast and leave no files
		"-cp", strings.Join(activeMQClassPath, ":"), "org.apache.activemq.console.command.ShellCommand",
		"start", "broker:(mqtt://" + s.Address + ")?useJmx=false",
	}})
	if err != nil {
		return nil, fmt.Errorf("start ActiveMQ: %w", err)
	}
	if err := s.untilUpWithin(ctx, activeMQStartLimit, "ActiveMQ", func() error { return probeMQTT(s.Address) }); err != nil {
		_ = s.Kill9()
		text, _ := os.ReadFile(log.Name())
		return nil, fmt.Errorf("%w; its log ends with:\n%s", err, text[max(0, len(text)-4000):])
	}
	return s, nil
}
