import { expect, test } from "vitest";
import { z } from "zod";
import {
  checkOptions,
  containerConfigSchema,
} from "../../../../../src/client/docker-api/options/container-config.ts";
import { parseFields } from "../../../../../src/client/docker-api/protocol/field-names.ts";
import { loginSchema } from "../../../../../src/client/docker-api/images/logins.ts";

const parse = (body: object) =>
  parseFields(containerConfigSchema, JSON.stringify({ image: "box", ...body }));

test("field names are read in any case and at any depth, and the keys of maps stay", () => {
  expect(
    parse({
      user: "70",
      LABELS: { user: "a", User: "b" },
      healthCheck: { test: ["NONE"] },
      hostconfig: { portbindings: { "80/tcp": [{ HostIP: "::1", hostport: "8" }] } },
      networkingConfig: { endpointsConfig: { aliases: { aliases: ["db"] } } },
    }),
  ).toEqual({
    Image: "box",
    User: "70",
    Labels: { user: "a", User: "b" },
    Healthcheck: { Test: ["NONE"] },
    HostConfig: { PortBindings: { "80/tcp": [{ HostIp: "::1", HostPort: "8" }] } },
    NetworkingConfig: { EndpointsConfig: { aliases: { Aliases: ["db"] } } },
  });
  expect(parseFields(loginSchema, '{"UserName":"a","PASSWORD":"b"}')).toEqual({
    registry_username: "a",
    registry_password: "b",
  });
});

test("the later spelling of a field wins unless it is null, and objects are merged", () => {
  expect(
    parse({
      User: "1",
      user: "2",
      USER: null,
      HostConfig: { Init: true },
      hostConfig: { memory: 1 },
    }),
  ).toEqual({ Image: "box", User: "2", HostConfig: { Init: true, Memory: 1 } });
});

test("options in another case get the same warnings and refusals", () => {
  const check = (hostconfig: object) => checkOptions(parse({ hostconfig }));
  expect(check({ capdrop: ["ALL"] })).toEqual([expect.stringContaining("has no effect")]);
  expect(check({ maskedpaths: ["/proc/kcore"] })).toHaveLength(1);
  expect(() => check({ readonlypaths: ["/proc/sys", "/work"] })).toThrow('the path "/work"');
  expect(() => check({ networkmode: "host" })).toThrow("the network host");
  expect(() => check({ pidmode: "container:other" })).toThrow("pidmode");
});

test("thousands of spellings of one field are merged", () => {
  const name = "networkingconfig";
  const spell = (bits: number) =>
    name.replaceAll(/./g, (char, at: number) => ((bits >> at) & 1 ? char.toUpperCase() : char));
  const given = Array.from({ length: 30_000 }, (_, index) => [spell(index), { [`k${index}`]: 1 }]);
  const schema = z.object({ [name]: z.record(z.string(), z.number()) });
  const merged = parseFields(schema, JSON.stringify(Object.fromEntries(given)));
  expect(Object.keys(merged[name])).toHaveLength(30_000);
});
