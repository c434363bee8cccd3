/**
 * A network namespace without a link, in which every name and address leads to the test's servers.
 */
import { execFileSync, spawn } from "node:child_process";
import type { Socket } from "node:dgram";
import { once } from "node:events";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import type { Server } from "node:net";

const TYPE = { a: 1, cname: 5 };

export const encodeName = (name: string): number[] =>
  [...name.split("."), ""].flatMap((label) => [label.length, ...Buffer.from(label)]);

/**
 * Names that begin with `private` have a private address, and those of `.invalid` have none. The
 * label `chain` leads through two CNAME records to 11.0.0.2. The label `alias` gets only a CNAME
 * record, whose target `last.cdn.test` has 11.0.0.3.
 */
function listRecords(query: Buffer): [type: number, data: number[]][] {
  if (query.includes("\x07invalid\0")) return [];
  if (query.includes("\x05alias")) return [[TYPE.cname, encodeName("last.cdn.test")]];
  if (query.includes("\x04last\x03cdn")) return [[TYPE.a, [11, 0, 0, 3]]];
  if (!query.includes("\x05chain"))
    return [[TYPE.a, query.includes("private") ? [10, 9, 0, 1] : [11, 0, 0, 1]]];
  return [
    [TYPE.cname, encodeName("first.cdn.test")],
    [TYPE.cname, encodeName("second.cdn.test")],
    [TYPE.a, [11, 0, 0, 2]],
  ];
}

function answerQuery(query: Buffer): Buffer {
  const end = query.indexOf(0, 12) + 5;
  const records = query.readUInt16BE(end - 4) === TYPE.a ? listRecords(query) : [];
  const head = [0x81, 0x80, 0, 1, 0, records.length, 0, 0, 0, 0];
  const answers = records.flatMap(([type, data], index) => {
    const owner = records[index - 1]?.[1] ?? [0xc0, 12];
    return [...owner, 0, type, 0, 1, 0, 0, 0, 0, 0, data.length, ...data];
  });
  return Buffer.from([...query.subarray(0, 2), ...head, ...query.subarray(12, end), ...answers]);
}

/** @param servers by their ports */
export async function openSmallInternet(servers: Readonly<Record<number, Server>>) {
  const namespace = `tc-internet-${process.pid}`;
  const ip = (command: string) => execFileSync("ip", command.split(" "));
  ip(`netns add ${namespace}`);
  ip(`-n ${namespace} link set lo up`);
  // As routes, so that the daemon does not take them for addresses of its host.
  for (const range of ["11.0.0.0/24", "10.9.0.0/24"])
    ip(`-n ${namespace} route add local ${range} dev lo`);
  mkdirSync(`/etc/netns/${namespace}`, { recursive: true });
  writeFileSync(`/etc/netns/${namespace}/resolv.conf`, "nameserver 11.0.0.53\n");
  const opened: { close(): unknown }[] = [];
  const openInside = async <T extends Server | Socket>(expression: string): Promise<T> => {
    const script = `const one = ${expression}.on("listening", () => process.send("", one))`;
    const child = spawn("ip", ["netns", "exec", namespace, process.execPath, "-e", script], {
      stdio: ["ignore", "inherit", "inherit", "ipc"],
    });
    const [, handle] = (await once(child, "message")) as [string, T];
    child.kill();
    opened.push(handle);
    return handle;
  };
  const names = await openInside<Socket>(`dgram.createSocket("udp4").bind(53, "11.0.0.53")`);
  /** The name server's queries, as text. */
  const queries: string[] = [];
  const answer = (query: Buffer): Buffer => {
    queries.push(query.toString("latin1", 12));
    return answerQuery(query);
  };
  names.on("message", (query, { port, address }) => names.send(answer(query), port, address));
  const streams = await openInside<Server>(`net.createServer().listen(53, "11.0.0.53")`);
  streams.on("connection", (socket) =>
    socket
      .on("error", () => undefined)
      .once("data", (query: Buffer) => {
        const response = answer(query.subarray(2));
        socket.end(Buffer.from([response.length >> 8, response.length & 255, ...response]));
      }),
  );
  for (const [port, server] of Object.entries(servers))
    (await openInside<Server>(`net.createServer().listen(${port}, "0.0.0.0")`)).on(
      "connection",
      (socket) => server.emit("connection", socket),
    );
  const close = () => {
    for (const handle of opened) handle.close();
    ip(`netns delete ${namespace}`);
    rmSync(`/etc/netns/${namespace}`, { recursive: true });
  };
  return { namespace, queries, close };
}
