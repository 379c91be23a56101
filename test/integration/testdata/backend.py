"""A backend written with Paho Python: backend.py PORT VERSION DEVICE...

It sends each device a command with each QoS, and prints the answers.
"""
import sys
import time

import paho.mqtt.client as mqtt

port, version, devices = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:]
name = f"python{version}"
levels = (0, 1) if version == 5 else (0, 1, 2)  # MQTT 5 is told that 1 is the maximum
wanted = {(device, f"{name}-{qos}"): qos for device in devices for qos in levels}
answers = set()

client = mqtt.Client(name, protocol=version)
client.username_pw_set("guest", "guest")
client.on_connect = lambda *_: client.subscribe("devices/+/up", 1)
client.on_message = lambda _client, _data, m: answers.add((m.topic.split("/")[1], m.payload.decode()))
client.connect("127.0.0.1", port)
client.loop_start()
while missing := wanted.keys() - answers.copy():  # a slow broker may get the subscription late
    time.sleep(0.2)
    for device, text in missing:
        client.publish(f"devices/{device}/cmd", text, wanted[device, text]).wait_for_publish()
for answer in sorted(answers.copy()):
    print(*answer)
client.disconnect()
