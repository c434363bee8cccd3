/** The first bytes of a guest's connection to the proxy, and the paths of its requests. */
import assert from "node:assert/strict";
import { readGreeting } from "../../../src/daemon/proxy/greeting.ts";
import { isAppError } from "../../../src/domain/index.ts";
import { findRule } from "../../../src/daemon/proxy/http-rules.ts";
import { type Target, shortText } from "../target.ts";

const sized = (width: number, ...parts: (Buffer | number[] | string)[]): Buffer => {
  const [length, body] = [
    Buffer.alloc(width),
    Buffer.concat(parts.map((part) => Buffer.from(part))),
  ];
  length.writeUIntBE(body.length, 0, width);
  return Buffer.concat([length, body]);
};

const extensions = sized(
  2,
  [0, 0],
  sized(2, sized(2, [0], sized(2, "api.example.com"))),
  [0, 16],
  sized(2, sized(2, sized(1, "h2"))),
);
const hello = sized(3, Buffer.alloc(34, 3), sized(1), sized(2, [19, 1]), sized(1, [0]), extensions);

export const proxy: Target = () => ({
  greeting: {
    samples: [
      Buffer.from([22, 3, 1, ...sized(2, [1], hello)]),
      Buffer.from("GET / HTTP/1.1\r\nHost: a.test:80\r\n\r\n"),
    ],
    read({ bytes }) {
      const host = readGreeting(Buffer.from(bytes))?.host;
      // The name becomes part of a certificate, and of a request to an upstream proxy.
      assert.match(host ?? "a", /^[a-z\d_.-]{1,254}$/);
      return host;
    },
  },
  path: shortText(
    (text) => {
      try {
        return findRule([{ action: "allow", path: "/v1/*" }], "GET", text);
      } catch (error) {
        assert.ok(isAppError(error, "forbidden"));
        return undefined;
      }
    },
    ["/v1/a%2Fb/../c;d"],
  ),
});
