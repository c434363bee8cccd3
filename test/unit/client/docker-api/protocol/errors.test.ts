import { expect, test } from "vitest";
import { z } from "zod";
import {
  describeStartError,
  ignoreErrors,
  replaceError,
  toDockerError,
} from "../../../../../src/client/docker-api/protocol/errors.ts";
import { invalidFields } from "../../../../../src/daemon/http/kit/response.ts";
import { AppError } from "../../../../../src/domain/index.ts";

const errors = [
  { pointer: "/name", detail: "is long" },
  { pointer: "/cpus", detail: "is 0" },
];

const requestSchema = z
  .strictObject({
    guest: z.object({ hosts: z.array(z.object({ address: z.ipv4("must be an IP address") })) }),
    volumes: z.array(z.number()).max(2),
    name: z.string().regex(/^\w+$/),
  })
  .partial();
const refuse = (body: object) => invalidFields(requestSchema.safeParse(body).error!);

test.each([
  [404, "gone", new AppError("sandbox_not_found", "gone")],
  [400, "large", new AppError("image_too_large", "large")],
  [
    400,
    "invalid name: is long; invalid cpus: is 0",
    new AppError("invalid_request", "name is long", { meta: { errors } }),
  ],
  [400, "invalid Image: is required", z.object({ Image: z.string() }).safeParse({}).error],
  [400, "invalid request: must be an object", z.object({}).safeParse([]).error],
  [
    400,
    "invalid extra hosts (address): must be an IP address",
    refuse({ guest: { hosts: [{ address: "a" }, { address: "b" }] } }),
  ],
  [400, "invalid volumes: must have at most 2 items", refuse({ volumes: [1, 2, 3] })],
  [400, "invalid name: has the wrong form", refuse({ name: "?" })],
  [400, "invalid later: needs an upgrade of the node", refuse({ later: true })],
  [
    400,
    "the name x is long",
    new AppError("invalid_request", "the name x is long", { meta: { errors: errors.slice(0, 1) } }),
  ],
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
