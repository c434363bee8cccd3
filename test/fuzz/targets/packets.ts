/** Packets, DNS and QEMU's requests in the network filter. It is C, so it runs as a process, with sanitizers. */
import { execFileSync, spawn } from "node:child_process";
import { readdirSync } from "node:fs";
import type { Socket } from "node:net";
import { join } from "node:path";
import { BINARIES, SANITIZERS, SOURCES } from "../../../scripts/lib/native.mjs";
import { scratchPath, type Parser, type Target } from "../target.ts";

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(" ", ""), "hex");

/** Writes the frame's real length into its IP header. */
function repair(frame: Buffer): Buffer {
  if (frame[12] === 0x08 && frame.length >= 34) frame.writeUInt16BE(frame.length - 14, 16);
  if (frame[12] === 0x86 && frame.length >= 54) frame.writeUInt16BE(frame.length - 54, 18);
  return frame;
}

const ETHERNET = "00".repeat(12);
const v4 = (protocol: string, rest: string): Buffer =>
  repair(hex(`${ETHERNET} 0800 4500 0000 0001 0000 40${protocol} 0000 ${rest}`));
const v6 = (protocol: string, load: string): Buffer => {
  const addresses = "fec0".padEnd(32, "0") + "20010db8".padEnd(32, "0");
  return repair(hex(`${ETHERNET} 86dd 60000000 0000 ${protocol}40 ${addresses} ${load}`));
};
const NAME = "0161 0474657374 00 0001 0001";
const RECORDS = `c00c 0001 0001 0000003c 0004 c0000201 016100 001c 0001 0000003c 0010 ${"20".repeat(16)}`;
const SYN = "9000 0050 00000001 00000000 5002 ffff 0000 0000";
const QUERY = v4(
  "11",
  `0a00020f 0a000203 9000 0035 0020 1234 0001 0100 0001 0000 00000000 ${NAME}`,
);
const QUESTION = `0001 0100 0001 0000 0000 0001 ${NAME} 00 0029 04d0 00000000 0000`;
const ALIAS = "c00c 0005 0001 0000003c 0004 0162 c00e";
const ANSWER = `0707 8180 0001 0003 00000000 ${NAME} ${ALIAS} ${RECORDS}`;
const DATAGRAM = "9000 0007 0010 0000 0102030405060708";
const fragment = (place: string, load: string): Buffer =>
  v4("11", `0a00020f c6336401 ${load}`).fill(hex(place), 20, 22);
const FRAMES = [
  QUERY,
  v4("06", `0a00020f c0000201 ${SYN}`),
  v4("06", `0a000202 0a000202 ${SYN}`),
  v4(
    "06",
    "0a00020f c6336401 9000 0050 00000001 00000001 7030 ffff 0000 0001 020405b4 01030307 78",
  ),
  v4("11", `0a00020f c6336401 ${DATAGRAM}`),
  v4("01", "0a00020f 0a000202 0800 0000 0001 0001 7878"),
  ...[v6("06", SYN), v6("11", DATAGRAM), v6("3a", "8000 0000 0001 0001")],
  v6("3a", `8700 ${"00".repeat(22)} 0101 ${"02".repeat(6)}`).fill(255, 21, 22),
];
const FRAGMENTS = Buffer.concat([
  fragment("2000", "9000 0007 0020 0000"),
  fragment("2001", DATAGRAM),
  fragment("0003", "00".repeat(8)),
]);
const MESSAGES = [QUESTION, QUESTION.replace("7374 00", "7878 00"), ANSWER].map(hex);
const STREAMS = [
  Buffer.concat(MESSAGES.flatMap((one) => [Buffer.of(0, one.length), one])),
  "PUT / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 2\r\n\r\nabGET / HTTP/1.1\r\nHost: b\r\n\r\n",
];
/** As `struct socket_request`: two connections, the end of the first, and a listener. */
const REQUESTS = Buffer.concat(
  [
    ["01", "05", "35", "00000035"],
    ["01", "06", "50", "c6336401"],
    ["03", "05"],
    ["04", "05"],
    ["02", "07"],
  ].map(([kind, fd, port = "00", address = "7f000001"]) =>
    hex(`01000000 ${kind}000000 ${fd}00 ${port}00 ${"00".repeat(10)}ffff${address}`),
  ),
);

/** packets.c has its own main loop, and the sanitizers need calls that the confinement refuses. */
const OMITTED = ["main.c", "links.c", "confine.c"];
const REPLACED = ["getrandom", "clock_gettime", "socket", "connect", "bind", "sendto"];

function compile(): string {
  const cwd = join(SOURCES, BINARIES.netfilter.folder);
  const sources = readdirSync(cwd).filter((name) => name.endsWith(".c") && !OMITTED.includes(name));
  const own = [
    join(import.meta.dirname, "packets.c"),
    ...REPLACED.map((name) => `-Wl,--wrap=${name}`),
  ];
  const program = scratchPath("packets");
  execFileSync("gcc", [...SANITIZERS, "-I.", "-o", program, ...own, ...sources], { cwd });
  return program;
}

export const packets: Target = () => {
  // The process ends with its input, which is closed with this thread.
  const child = spawn(compile(), { env: { ASAN_OPTIONS: "detect_leaks=0" }, detached: true });
  let report = "";
  child.stderr.on("data", (bytes: Buffer) => (report += bytes.toString()));
  child.on("close", (code, signal) => {
    throw new Error(`the filter has ended with ${signal ?? code}\n${report}`);
  });
  const handles = [child, child.stdout as Socket, child.stderr as Socket];
  const createParser = (kind: number, samples: Parser["samples"]): Parser => ({
    samples,
    maxBytes: 65_535,
    async read({ bytes }) {
      for (const handle of handles) handle.ref();
      child.stdin.write(Buffer.concat([Buffer.of(kind, bytes.length >> 8, bytes.length), bytes]));
      const response = await new Promise<Buffer>((resolve) => child.stdout.once("data", resolve));
      for (const handle of handles) handle.unref();
      return response[0] === 1 || undefined;
    },
  });
  return {
    frame: { ...createParser(0, FRAMES), repair },
    fragments: createParser(0, [FRAGMENTS]),
    message: createParser(1, MESSAGES),
    stream: createParser(2, STREAMS),
    requests: createParser(3, [REQUESTS]),
  };
};
