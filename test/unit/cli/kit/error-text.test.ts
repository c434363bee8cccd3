import { readFile, rename } from "node:fs/promises";
import { expect, test } from "vitest";
import { formatError } from "../../../../src/cli/kit/error-text.ts";
import { AppError } from "../../../../src/domain/index.ts";

const failed = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => undefined,
    (error: unknown) => error,
  );

test("errors of the system name the file first, also as the cause of another error", async () => {
  const missing = await failed(readFile("/nowhere/a, b"));
  expect(formatError(missing)).toBe("/nowhere/a, b: no such file or directory");
  const folder = await failed(readFile("/"));
  expect(formatError(folder)).toBe("it is a folder");
  const named = new AppError("invalid_request", "/nowhere/a, b is missing", { cause: missing });
  expect(formatError(named)).toBe("/nowhere/a, b is missing: no such file or directory");
  const cause = await failed(rename("/nowhere/a", "/nowhere/b"));
  const error = new AppError("invalid_request", "the file cannot be kept", { cause });
  expect(formatError(error)).toBe("the file cannot be kept: /nowhere/b: no such file or directory");
  expect(formatError(new Error("ENOSPC: no space left on device, write"))).toBe(
    "no space left on device",
  );
});
