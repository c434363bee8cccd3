import { describe, expect, it } from "vitest";
import { z } from "zod";
import { invalidFields, problem, toAppError } from "../../../../../src/daemon/http/kit/response.ts";
import { equalSecrets } from "../../../../../src/daemon/http/middleware/auth.ts";
import { hostName } from "../../../../../src/daemon/http/kit/shared-address.ts";
import { createHostCheck } from "../../../../../src/daemon/http/middleware/host.ts";
import { waitSeconds } from "../../../../../src/daemon/http/middleware/prefer-wait.ts";
import { chooseRequestId } from "../../../../../src/daemon/http/middleware/common-headers.ts";
import { isResolve } from "../../../../../src/daemon/http/v1/resolve.ts";
import { encodeFrame } from "../../../../../src/daemon/http/kit/streams.ts";
import { AppError, toPointer } from "../../../../../src/domain/index.ts";

describe("the Host header", () => {
  it.each([
    ["LOCALHOST:7330", "localhost"],
    ["example.com.", "example.com"],
    ["[::1]:80", "::1"],
    ["10.0.0.1", "10.0.0.1"],
    ["", ""],
  ])("%s names %s", (header, name) => expect(hostName(header)).toBe(name));

  it("is rejected when missing or foreign over TCP, and ignored on the socket", () => {
    const check = createHostCheck(["Cp1.example:7330"]);
    expect(() => check("tcp", "cp1.example")).not.toThrow();
    expect(() => check("tcp", undefined)).toThrow(AppError);
    expect(() => check("tcp", "evil.example")).toThrow("is not a name of this daemon");
    expect(() => check("unix", "evil.example")).not.toThrow();
  });
});

describe("Prefer: wait", () => {
  it.each([
    ["wait=30", 30],
    ['respond-async, wait="5"', 5],
    ["WAIT = 7; x", 7],
    ["wait=99999", 900],
    ["await=5", undefined],
    ["wait=-1", undefined],
    [undefined, undefined],
  ])("%s is %s seconds", (text, seconds) => expect(waitSeconds(text)).toBe(seconds));
});

describe("a request id", () => {
  const random = { bytes: () => new Uint8Array(), uuid: () => "made" };
  it.each([
    ["req-1.a:b_c", "req-1.a:b_c"],
    ["", "made"],
    ["a b", "made"],
    ["-x", "made"],
    ["a".repeat(129), "made"],
    [undefined, "made"],
  ])("given as %s becomes %s", (given, id) => expect(chooseRequestId(given, random)).toBe(id));
});

describe("problems", () => {
  it("refer to fields by JSON pointers", () => {
    expect(toPointer(["a/b", "m~n", 0])).toBe("/a~1b/m~0n/0");
    expect(toPointer([])).toBe("");
  });

  it("list each unknown field separately, and missing ones as required", () => {
    const schema = z.strictObject({ inner: z.strictObject({ a: z.string() }) });
    const { error } = schema.safeParse({ inner: { b: 1, c: 2 } });
    expect(invalidFields(error!).meta.errors).toEqual([
      { pointer: "/inner/a", detail: "is required (string)" },
      { pointer: "/inner/b", detail: "is not a known field" },
      { pointer: "/inner/c", detail: "is not a known field" },
    ]);
  });

  it("do not expose unexpected errors", async () => {
    const response = problem(new AppError("internal", "line 17 of /secret"), "r1");
    expect(await response.json()).toMatchObject({ code: "internal", detail: "internal error" });
    expect(toAppError("text").code).toBe("internal");
  });

  it("have Retry-After if a retry can help", () => {
    expect(problem(new AppError("daemon_draining"), "r").headers.get("retry-after")).toBe("1");
    expect(problem(new AppError("template_in_use"), "r").headers.has("retry-after")).toBe(false);
  });
});

describe("the restricted access to resolve", () => {
  it.each([
    ["POST", "http://a/v1/resolve", true],
    ["POST", "https://a:1/v1/resolve?x=/v1/resolve", true],
    ["GET", "http://a/v1/resolve", false],
    ["POST", "http://a/v1/resolver", false],
    ["POST", "http://a/x/v1/resolve", false],
    ["POST", "http://a/?/v1/resolve", false],
  ])("%s %s: %s", (method, url, expected) =>
    expect(isResolve(new Request(url, { method }))).toBe(expected),
  );
});

describe("event frames", () => {
  it("cannot be escaped through their id or data", () => {
    const frame = encodeFrame({ event: "log", id: "1\ndata: x", data: { m: "a\n\nevent: end" } });
    expect(frame).toBe('id: 1data: x\nevent: log\ndata: {"m":"a\\n\\nevent: end"}\n\n');
  });
});

describe("secrets", () => {
  it("are compared as a whole, at any length", () => {
    expect(equalSecrets("abc", "abc")).toBe(true);
    expect(equalSecrets("abc", "abcd")).toBe(false);
    expect(equalSecrets("", "abc")).toBe(false);
  });
});
