/** Inputs on which a parser once failed, shortened to their cause. */
import { MARK, RESPONSE, encode } from "../../src/runtime/agent/frames.ts";
import type { Sample } from "./target.ts";
import { WELCOME, frame } from "./targets/guests.ts";
import { DESCRIPTION, L1, L2, overlayWith } from "./targets/snapshots.ts";

type Regression = [target: string, parser: string, "accepts" | "refuses", what: string, Sample];

const STARS = `${"*a".repeat(25)}b*`;
const DEEP = "[".repeat(20_000) + "]".repeat(20_000);
/** Quadratic time takes minutes at this length. */
const long = (part: string): string => part.repeat(1_000_000 / part.length);
const nested = (begin: string, levels: number): string =>
  `${begin.repeat(levels)}$A${"}".repeat(levels)}`;
const emptyResponse = (type: number): Buffer =>
  encode(WELCOME, frame(RESPONSE.listed, 0), frame(type, 1));
const NO_TEXT = { toString: 1, valueOf: 1 };
const FILE = '--cut\r\nContent-Disposition: form-data; name="file"';
const CUBE = "POST /cube/template";
const STATE = "QEVM\0\0\0\x03\x01\0\0\0\x02\x03ram\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\x10\x04";
const PROBE = { probe_handler: { http_get: { scheme: NO_TEXT } } };

// prettier-ignore
export const REGRESSIONS: readonly Regression[] = [
  ["patterns", "dockerignore", "accepts", "many wildcards", `**/${STARS}`],
  ["patterns", "dockerignore", "accepts", "the longest pattern", "a".repeat(4_096)],
  ["patterns", "dockerignore", "refuses", "a very long pattern", "a".repeat(70_000)],
  ["patterns", "dockerignore", "accepts", "escapes in an open set", `[${"\\".repeat(100)}`],
  ["patterns", "copy source", "refuses", "many wildcards", STARS],
  ["patterns", "copy source", "refuses", "a range in the wrong order", "[z-a]"],
  ["patterns", "images", "accepts", "many wildcards", `a.test/${STARS}`],
  ["patterns", "variables", "accepts", "many wildcards", `\${A#${STARS}}\${A%${STARS}}`],
  ["patterns", "variables", "refuses", "thousands of levels", nested("${B:-", 10_000)],
  ["patterns", "variables", "refuses", "replacements that multiply", nested("${A//?/", 6)],
  ["dockerfile", "Dockerfile", "accepts", "blanks in a directive", `# a=b${long(" ")}c\nFROM a`],
  ["dockerfile", "Dockerfile", "accepts", "the most volumes", `FROM a\nVOLUME ${"/a ".repeat(1_000)}`],
  ["dockerfile", "Dockerfile", "refuses", "many volumes", `FROM a\nVOLUME ${"/a ".repeat(30_000)}`],
  ["bundle", "manifest", "refuses", "a version that is no text",
    { format: "templatecenter-bundle", version: NO_TEXT }],
  ["certificates", "image's CAs", "refuses", "blocks without an end",
    "-----BEGIN CERTIFICATE-----".repeat(200_000)],
  ["wire", "wireEntrySchema", "refuses", "a deep value",
    `{"o":"a","k":"job","i":"b","n":1,"x":${DEEP}}`],
  ["wire", "failure", "refuses", "details that are a number",
    { code: "not_found", message: "", meta: 1 }],
  ["agent", "entries", "accepts", "a time beyond all dates",
    encode(46, 0, 0, 0, 0, 0n, 2n ** 60n, 0n, "a")],
  ["agent", "session", "refuses", "a time without its numbers", emptyResponse(RESPONSE.time)],
  ["agent", "session", "refuses", "a start in place of a time", emptyResponse(RESPONSE.started)],
  ["agent", "session", "refuses", "an exit before the start", emptyResponse(RESPONSE.exited)],
  ["agent", "session", "refuses", "a process on an open stream", emptyResponse(RESPONSE.process)],
  ["agent", "start", "refuses", "a start without its process id", "a"],
  ["agent", "usage", "accepts", "counters that are words", "eth0: many zzzzzzzz\n"],
  ["agent", "frames", "refuses", "nothing but marks", Buffer.alloc(1_000_000, MARK)],
  ["drivers", "console", "accepts", "a long line in one piece", `${"a".repeat(60_000)}\n`],
  ["ext4", "superblock", "refuses", "groups without blocks",
    encode(Buffer.alloc(1_024), 1, 1, Buffer.alloc(48), 0xef53)],
  ["drivers", "QMP", "refuses", "a line that is no object", "null"],
  ["drivers", "state", "refuses", "an end within the sizes", STATE],
  ["multipart", "envd", "refuses", "an end within a file", `${FILE}; filename="a"\r\n\r\ntext`],
  ["multipart", "envd", "accepts", "a file without a name",
    `${FILE}\r\nContent-Type: application/octet-stream\r\n\r\ntext\r\n--cut--\r\n`],
  ["api", CUBE, "refuses", "an object for a scheme", { containers: [{ probe: PROBE }] }],
  ["api", CUBE, "refuses", "an object for a port", { exposed_ports: [NO_TEXT] }],
  ["api", CUBE, "refuses", "an object for a group",
    { containers: [{ security_context: { run_as_user: 1, run_as_group: [NO_TEXT] } }] }],
  ["api", "form", "refuses", "a form that is cut off", FILE],
  ["page", "settings", "refuses", "a form that is cut off", FILE],
  ["page", "terminal", "refuses", "a body that is no JSON", "{"],
  ["tokens", "password file", "refuses", "many empty lines", `${long("\n")}a`],
  ["configuration", "logins", "refuses", "many slashes", { [`${long("/")}a`]: {} }],
  ["values", "processors", "refuses", "an inexact number", "9".repeat(20)],
  ["values", "memory", "refuses", "an inexact number", "9".repeat(30)],
  ["values", "reference", "refuses", "a host that no URL can have", "a.1/b"],
  ["overlays", "apply", "refuses", "a cluster beyond the disk", overlayWith({ [L2 + 48]: 1n })],
  ["overlays", "merge", "refuses", "a table of 32 GiB", overlayWith({ 32: 2n ** 32n - 1n })],
  ["overlays", "keep", "refuses", "an inexact offset", overlayWith({ [L1]: 2n ** 55n })],
  ["snapshots", "disk", "refuses", "data in a file of the host", overlayWith({ 72: 4n })],
  ["snapshots", "qemu", "refuses", "a disk of another size", { ...DESCRIPTION, disk_bytes: 512 }],
  ["snapshots", "rootfs", "refuses", "another format", { format: 2, rootfs_bytes: 6 }],
  ["cubesandbox", "address", "accepts", "a percent sign in the password", "a:100%@a.test"],
  ["logs", "json", "accepts", "a deep value", `{"msg":"a","phases":${DEEP}}`],
  ["logs", "json", "accepts", "a code that is no text", { msg: "a", code: NO_TEXT }],
];
