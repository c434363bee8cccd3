/** IP, TCP and DNS in the network filter. It is C, so it runs as a process, with sanitizers. */
import { execFileSync, spawn } from "node:child_process";
import type { Socket } from "node:net";
import { join } from "node:path";
import { BINARIES, SANITIZERS, SOURCES } from "../../../scripts/lib/native.mjs";
import { scratchPath, type Target } from "../target.ts";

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
const ANSWER = `0707 8180 0001 0002 00000000 ${NAME} ${RECORDS}`;
const RESPONSE = `0035 9000 004d 1234 ${ANSWER}`;
const FRAMES = [
  QUERY,
  v4("11", `0a000203 0a00020f ${RESPONSE}`),
  // An answer by TCP. It shares the segment with the SYN, because each input is a single frame.
  v4("06", `0a000203 0a00020f 0035 9000 00000001 00000000 5012 ffff 0000 0000 0045 ${ANSWER}`),
  v4("06", `0a00020f c0000201 ${SYN}`),
  v4("06", `0a000202 0a000202 ${SYN}`),
  v4("01", `0a000202 0a00020f 0303 0000 00000000 ${QUERY.toString("hex", 14, 42)}`),
  ...[v6("06", SYN), v6("11", RESPONSE), v6("3a", "01".repeat(48))],
];

function compile(): string {
  const cwd = join(SOURCES, BINARIES.netfilter.folder);
  const fixed = ["-Dgetrandom=fixed_random", "-Dclock_gettime=fixed_clock"];
  const own = join(import.meta.dirname, "packets.c");
  const sources = [
    own,
    "packets.c",
    "names.c",
    "name-fallback.c",
    "name-streams.c",
    "refusal.c",
    "redirects.c",
    "rules.c",
    "control.c",
    "handshakes.c",
    "host-ports.c",
    "traffic.c",
  ];
  const program = scratchPath("packets");
  execFileSync("gcc", [...SANITIZERS, ...fixed, "-I.", "-o", program, ...sources], { cwd });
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
  const send = (frame: Buffer) =>
    child.stdin.write(Buffer.concat([Buffer.of(frame.length >> 8, frame.length), frame]));
  const handles = [child, child.stdout as Socket, child.stderr as Socket];
  send(QUERY);
  return {
    frame: {
      samples: FRAMES,
      repair,
      maxBytes: 65_535,
      async read({ bytes }) {
        for (const handle of handles) handle.ref();
        send(bytes);
        const response = await new Promise<Buffer>((resolve) => child.stdout.once("data", resolve));
        for (const handle of handles) handle.unref();
        return response[0] === 1 || undefined;
      },
    },
  };
};
