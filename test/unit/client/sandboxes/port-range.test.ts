import { expect, test } from "vitest";
import { parsePortMappings } from "../../../../src/client/sandboxes/port-range.ts";

test.each([
  ["80", [{ port: 80, candidates: [0] }]],
  ["0:80/tcp", [{ port: 80, candidates: [0] }]],
  ["127.0.0.1::80", [{ host: "127.0.0.1", port: 80, candidates: [0] }]],
  ["[::1]:54:53/udp", [{ host: "::1", port: 53, candidates: [54], protocol: "udp" }]],
  ["90-92:80", [{ port: 80, candidates: [90, 91, 92] }]],
  ["90-91:80-81", [80, 81].map((port) => ({ port, candidates: [port + 10] }))],
])("%s is read as docker reads it", (text, mappings) => {
  expect(parsePortMappings(text)).toEqual(mappings);
});

test.each(["", "0", "65536", "70000:80", "81-80", "90:80-81", "80/sctp", "1-2-3", "name:1:2"])(
  "%j is refused",
  (text) => expect(parsePortMappings(text)).toEqual([]),
);
