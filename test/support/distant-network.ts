/** Two network namespaces, joined by a slow link that drops IPv6. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import type { Server } from "node:net";

/** Hosts often lack the kernel's netem, and Node.js cannot attach to a TUN device. */
const RELAY = `
import collections, fcntl, os, select, struct, sys, time
def attach(name):
    fd = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(fd, 0x400454ca, struct.pack("16sH22x", name, 0x1001))
    return fd
near, far = attach(b"near"), attach(b"far")
print("ready", flush=True)
delay, queue = float(sys.argv[1]), collections.deque()
while True:
    wait = max(0, queue[0][0] - time.monotonic()) if queue else None
    for fd in select.select([near, far], [], [], wait)[0]:
        packet = os.read(fd, 65536)
        if packet[0] >> 4 == 4:
            queue.append((time.monotonic() + delay, near + far - fd, packet))
    while queue and queue[0][0] <= time.monotonic():
        os.write(*queue.popleft()[1:])
`;

const SERVER = "11.0.0.1";
/** Both names lead to the servers by IPv4, and have an IPv6 address that does not. */
export const NAMES = { withoutRoute: "unrouted.test", dropping: "dropping.test" } as const;
const HOSTS = [
  `2a00:2::1 ${NAMES.withoutRoute}`,
  `2a00:1::1 ${NAMES.dropping}`,
  `${SERVER} ${NAMES.withoutRoute}`,
  `${SERVER} ${NAMES.dropping}`,
];

const ip = (command: string) => execFileSync("ip", command.split(" "), { encoding: "utf8" });

export async function openDistantNetwork(roundTripMs: number) {
  const [near, far] = [`tc-near-${process.pid}`, `tc-far-${process.pid}`];
  for (const space of [near, far]) ip(`netns add ${space}`);
  const python = ["/usr/bin/python3", "-c", RELAY, String(roundTripMs / 2_000)];
  const relay = spawn("ip", ["netns", "exec", near, ...python], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  await once(relay.stdout, "data");
  ip(`-n ${near} link set far netns ${far}`);
  ip(`-n ${far} addr add ${SERVER}/24 dev far`);
  ip(`-n ${near} addr add 11.0.0.2/24 dev near`);
  ip(`-n ${near} addr add 2a00:1::2/64 dev near nodad`);
  for (const link of [`${far} link set far`, `${near} link set near`, `${near} link set lo`])
    ip(`-n ${link} up`);
  mkdirSync(`/etc/netns/${near}`, { recursive: true });
  writeFileSync(`/etc/netns/${near}/hosts`, `${HOSTS.join("\n")}\n`);
  const listeners: Server[] = [];
  return {
    namespace: near,
    /** Opens the ports at the distant end, for this process. */
    async listen(ports: readonly number[]): Promise<Server[]> {
      const script = `for (const port of ${JSON.stringify(ports)}) {
        const server = net.createServer().listen(port, "${SERVER}", () => process.send(port, server));
      }`;
      const child = spawn("ip", ["netns", "exec", far, process.execPath, "-e", script], {
        stdio: ["ignore", "inherit", "inherit", "ipc"],
      });
      const servers = new Map<unknown, Server>();
      child.on("message", (port, server) => servers.set(port, server as Server));
      while (servers.size < ports.length) await once(child, "message");
      child.kill();
      await once(child, "exit");
      listeners.push(...servers.values());
      return ports.map((port) => servers.get(port)!);
    },
    /** One line for each open connection to that port, with its timer. */
    listConnections: (port: number): string =>
      ip(`netns exec ${near} ss -Htno state established dport = :${port}`),
    close() {
      for (const listener of listeners) listener.close();
      relay.kill();
      for (const space of [near, far]) ip(`netns delete ${space}`);
      rmSync(`/etc/netns/${near}`, { recursive: true });
    },
  };
}
