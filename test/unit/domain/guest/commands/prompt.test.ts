/** Commands of images that exit at once when nobody types. */
import { expect, test } from "vitest";
import { isPrompt } from "../../../../../src/domain/index.ts";

test.each([
  ["bash", true],
  ["/usr/bin/python3.13", true],
  ["/bin/sh -l", true],
  ["docker-entrypoint.sh node", true],
  ["/usr/bin/tini -g -- bash", true],
  ["bash -c true", false],
  ["node server.js", false],
  ["docker-entrypoint.sh mysqld", false],
  ["docker-entrypoint.sh", false],
  ["tini --", false],
  ["", false],
])("%j only waits for input: %s", (command, expected) => {
  expect(isPrompt(command.split(" ").filter((word) => word !== ""))).toBe(expected);
});
