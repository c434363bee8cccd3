import { expect, test } from "vitest";
import { opensLoopbackPort } from "../../../../src/runtime/network/open-ports.ts";

test.each([
  ["internet", [], [], false],
  ["internet", ["127.0.0.1:80", "10.0.0.0/8", "example.com", "10.0.2.3"], [], false],
  ["internet", ["127.0.0.1:7330"], [], true],
  ["internet", ["10.0.2.2"], [], true],
  ["open", [], ["127.0.0.1:80"], true],
  ["open", [], ["127.0.0.1:7330"], false],
  ["isolated", ["127.0.0.1"], [], false],
] as const)(
  "%s, allowing %j and denying %j, opens the API's port: %s",
  (mode, allow, deny, isOpen) => {
    expect(opensLoopbackPort({ mode, allow, deny }, 7330)).toBe(isOpen);
  },
);
