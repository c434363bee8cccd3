import { expect, test } from "vitest";
import { z } from "zod";
import {
  describeStartError,
  ignoreErrors,
  replaceError,
  toDockerError,
} from "../../../../src/client/docker-api/errors.ts";
import { AppError } from "../../../../src/domain/index.ts";

const errors = [
  { pointer: "/name", detail: "is long" },
  { pointer: "/cpus", detail: "is 0" },
];

test.each([
  [404, "gone", new AppError("sandbox_not_found", "gone")],
  [400, "large", new AppError("image_too_large", "large")],
  [
    400,
    "name is long; /cpus is 0",
    new AppError("invalid_request", "name is long", { meta: { errors } }),
  ],
  [400, "Image: missing", z.object({ Image: z.string("missing") }).safeParse({}).error],
  [400, "no JSON", new SyntaxError("no JSON")],
  [500, "outer: inner", new Error("outer", { cause: new Error("inner") })],
])("docker's client gets status %i with '%s'", (status, message, error) => {
  expect(toDockerError(error)).toMatchObject({ status, message });
});

test("only the named codes are replaced or ignored", () => {
  const [named, other] = [new AppError("volume_not_found"), new AppError("peer_unreachable")];
  const replace = replaceError("volume_not_found", 404, "no such volume");
  expect(() => replace(named)).toThrow("no such volume");
  expect(() => replace(other)).toThrow(other);
  expect(() => ignoreErrors("volume_not_found")(named)).not.toThrow();
  expect(() => ignoreErrors("volume_not_found")(other)).toThrow(other);
});

test.each([
  ["command_not_found", 127, "executable file not found"],
  ["command_not_executable", 126, "permission denied"],
  ["internal", 128, "detail"],
])("%s has the text from which docker derives exit code %i", (code, exitCode, text) => {
  expect(describeStartError(code, "detail", "x")).toEqual({
    exitCode,
    text: expect.stringContaining(text),
  });
});
