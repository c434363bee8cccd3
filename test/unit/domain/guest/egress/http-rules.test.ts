/** The text of HTTP rules, the mistakes that are refused, and changes of single rules. */
import { expect, test } from "vitest";
import {
  type EgressChange,
  applyEgressChange,
  findRemovedEgress,
  formatHttpRule,
  httpRuleProblems,
  parseHttpRule,
  parseSecretRule,
  secretRuleProblems,
  splitHttpRule,
  storedEgressSchema,
} from "../../../../../src/domain/index.ts";

const read = (...texts: string[]) => texts.map(splitHttpRule);

test.each([
  ["deny *", { action: "deny" }],
  ["deny db", { action: "deny", host: "db" }],
  ["deny all.", { action: "deny", host: "all." }],
  ["deny search/a", { action: "deny", host: "search", path: "/a" }],
  ["deny */admin*", { action: "deny", path: "/admin*" }],
  ["deny PUT localhost:8443", { action: "deny", methods: ["PUT"], host: "localhost:8443" }],
  [
    " DENY post,Put  HTTPS://a.test/*/b ",
    { action: "deny", methods: ["POST", "PUT"], scheme: "https", host: "a.test", path: "/*/b" },
  ],
  ["allow a.test V:2", { action: "allow", host: "a.test", headers: { V: "2" } }],
  ["allow db X-Key: a  b", { action: "allow", host: "db", headers: { "X-Key": "a  b" } }],
  [
    "allow GET db:81 X-Key:${secrets.KEY}",
    { action: "allow", methods: ["GET"], host: "db:81", headers: { "X-Key": "${secrets.KEY}" } },
  ],
])("reads %j", (text, rule) => {
  expect(parseHttpRule(text)).toStrictEqual(rule);
});

test.each([
  ["deny all", "write 'deny *'"],
  ["deny POST any/a", "write 'deny POST */a'"],
  ["deny POST", "write 'deny POST *'"],
  ["deny delete/v1/*", "write 'deny DELETE */v1/*'"],
  ["deny PUT,POST", "write 'deny PUT,POST *'"],
  ["deny POST /admin", "write 'deny POST */admin'"],
  ["deny /admin", "write 'deny */admin'"],
  ["deny http", "write 'deny http://*'"],
  ["deny ALL a.test", "write 'deny a.test'"],
  ["deny * a.test", "write 'deny a.test'"],
  ["deny PSOT a.test", "did you mean POST?"],
  ["deny a.test POST", "write 'deny POST a.test'"],
  ["deny a.test /admin", "write 'deny a.test/admin'"],
  ["deny PUT, POST a.test", "write 'deny PUT,POST a.test'"],
  ["deny a.test b.test", "one host"],
  ["deny a.test b.test:8443", "one host"],
  ["deny a.test https://b.test", "one host"],
  ["allow a.test b.test:8443", "one host"],
  ["deny a.test,b.test", "one host"],
  ["deny 203.0.113.7", "network rules"],
  ["deny wss://a.test", "http or https"],
  ["deny a.test/a?b=c", "query"],
  ["deny a.test/users/{id}/keys", "write *"],
  ["deny a.test X-Admin: 1", "do not match by headers"],
  ["allow * X-Key: a", "needs a host"],
  ["allow a.test Host: b.test", "cannot set the header Host"],
  ["allow a.test X-Key: ${secret.KEY}", "${secrets.NAME}"],
  ["allow a.test X-Key: $secrets.KEY", "${secrets.NAME}"],
  ["block a.test", "must be like"],
])("refuses %j with advice", (text, advice) => {
  expect(() => parseHttpRule(text)).toThrow(advice);
});

test("refuses a denial that a wider allowance before it makes useless", () => {
  const find = (...texts: string[]) => httpRuleProblems(read(...texts), "/rules");
  expect(find("allow *.a.test/v1/*", "deny POST b.a.test/v1/*/keys")).toMatchObject([
    { pointer: "/rules/1", detail: expect.stringContaining("must come first") },
  ]);
  expect([
    find("allow GET a.test", "deny a.test/admin"),
    find("allow a.test/v1/*", "deny a.test/*/keys"),
    find("allow a.test", "deny a.test"),
    find("allow a.test", "deny a.test:8443/admin"),
  ]).toEqual([[], [], [], []]);
});

test("rules that a release has stored still open, and can be removed", () => {
  const rules = [
    { action: "deny", host: "all" },
    { action: "deny", methods: ["ALL"], host: "a.test" },
    { action: "deny", host: "post", headers: { https: "//a.test/v1/*" } },
  ];
  const stored = storedEgressSchema.parse({ rules, secrets: [], ports: [443] });
  expect(httpRuleProblems(stored.rules, "/rules")).toHaveLength(3);
  expect(
    applyEgressChange(stored, { remove_rules: ["deny all", "deny post with https"] }).rules,
  ).toEqual([rules[1]]);
});

test("a secret's rules must be able to limit it", () => {
  const find = (...texts: string[]) =>
    secretRuleProblems(read(...texts), ["*.a.test", "b.test:8443"]).map(({ detail }) => detail);
  expect(find("deny x.a.test/a", "allow GET b.test:8443", "deny *.test")).toEqual([]);
  expect(find("deny POST *", "allow *")).toEqual([]);
  expect(find("deny b.test", "deny http://x.a.test", "allow GET *")).toEqual([
    expect.stringContaining("the secret's hosts are *.a.test, b.test:8443"),
    expect.stringContaining("only HTTPS"),
    expect.stringContaining("end the rules with 'deny *'"),
  ]);
  expect(() => parseSecretRule("allow a.test X-Key: a")).toThrow("only a sandbox's rule");
});

test("an added denial comes first, and an added allowance lifts no narrower denial", () => {
  const change = (before: string[], request: EgressChange) =>
    applyEgressChange({ rules: read(...before) }, request).rules?.map(formatHttpRule);
  const add = (text: string, ...before: string[]) => change(before, { add_rules: read(text) });
  expect(add("deny a.test", "allow a.test/v1/*", "deny a.test")).toEqual([
    "deny a.test",
    "allow a.test/v1/*",
  ]);
  expect(add("allow a.test", "deny a.test/billing", "deny POST *", "deny *")).toEqual([
    "deny a.test/billing",
    "deny POST *",
    "allow a.test",
    "deny *",
  ]);
  expect(() => add("allow a.test", "deny *", "deny a.test/billing")).toThrow(
    "would lift 'deny a.test/billing'",
  );
  expect(() => add("deny all")).toThrow("write 'deny *'");
  expect(change(["deny POST a.test", "deny *"], { remove_rules: ["deny post a.test"] })).toEqual([
    "deny *",
  ]);
  expect(() => change(["deny *"], { remove_rules: ["#1"] })).toThrow("which has 'deny *'");
});

test("a change keeps what it does not name, and what it removes is named without values", () => {
  const before = {
    rules: read("allow a.test X-Key: hidden", "deny *"),
    proxy: { url: "http://me:hidden@proxy.test:3128" },
  };
  expect(applyEgressChange(before, {})).toEqual(before);
  const after = applyEgressChange(before, {
    remove_rules: ["allow a.test with X-Key"],
    proxy: null,
  });
  expect(after).toEqual({ rules: read("deny *") });
  expect(findRemovedEgress(before, after)).toEqual({
    rules: read("allow a.test X-Key: ***"),
    proxy: { url: "http://me@proxy.test:3128/" },
  });
});
