/** Gives the examples of docs/reference/rules.md to the code that reads and applies rules. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Command } from "commander";
import { expect, test } from "vitest";
import { httpRuleOption } from "../../../src/cli/sandboxes/sandbox-egress.ts";
import {
  type NetworkFlags,
  addNetworkFlags,
  toNetworkChange,
} from "../../../src/cli/sandboxes/sandbox-network.ts";
import { loadConfig } from "../../../src/daemon/host/config.ts";
import { createAddressCheck } from "../../../src/daemon/proxy/address-rules.ts";
import { findRule } from "../../../src/daemon/proxy/http-rules.ts";
import {
  type HttpRule,
  closeAllowList,
  egressSchema,
  httpRuleProblems,
  isAppError,
  networkProblems,
  parseHttpRule,
  secretRuleProblems,
  splitHttpRule,
  toGuestNetwork,
} from "../../../src/domain/index.ts";

const HOST = "api.example.com";
const page = readFileSync(join(import.meta.dirname, "../../../docs/reference/rules.md"), "utf8");

const listCode = (text = ""): string[] =>
  [...text.matchAll(/`([^`]+)`/g)].map(([, code = ""]) => code.replace("HOST", HOST));

/** Returns the cells of the table whose first column has that title, without the titles' line. */
function readTable(title: string): { titles: string[]; rows: string[][] } {
  const [table = ""] = new RegExp(`^\\| ${title} +\\|.*\\n(\\|.*\\n)+`, "m").exec(page) ?? [];
  const [titles = [], , ...rows] = table
    .trim()
    .split("\n")
    .map((line) => line.split(/ *\| */).slice(1, -1));
  if (rows.length === 0) throw new Error(`the page has no table that begins with "${title}"`);
  return { titles, rows };
}

const readBlock = (language: string): string =>
  new RegExp(`\`\`\`${language}\\n([^\`]*)`).exec(page)?.[1] ?? "";

function parseOptions(line: string) {
  const words = [...line.matchAll(/'([^']*)'|[^\s\\]+/g)].map(([word, quoted]) => quoted ?? word);
  const command = addNetworkFlags(new Command().exitOverride()).addOption(httpRuleOption());
  const flags = command.parse(words, { from: "user" }).opts<NetworkFlags & { http?: HttpRule[] }>();
  return { network: toNetworkChange(flags), egress: { rules: flags.http } };
}

function acceptsDestination(list: string, entry: string): boolean {
  if (!list.startsWith("guest_network"))
    return networkProblems({ allow_internet_access: false, [list]: [entry] }).length === 0;
  try {
    loadConfig({ flags: { [list]: entry }, environment: {}, hostname: "host" });
    return true;
  } catch (error) {
    if (isAppError(error, "config_invalid")) return false;
    throw error;
  }
}

/** A cell has alternatives, or one list whose rules are joined by "then". */
const listExamples = (cell = ""): string[][] =>
  cell.includes(", then ") ? [listCode(cell)] : listCode(cell).map((text) => [text]);

function acceptsRules(texts: string[], isForSecret = false): boolean {
  const rules = texts.map(splitHttpRule);
  const problems = isForSecret ? secretRuleProblems(rules, [HOST]) : httpRuleProblems(rules, "");
  return problems.length === 0 && egressSchema.safeParse({ rules }).success;
}

test("the options and the request mean the same", () => {
  expect(parseOptions(readBlock("sh"))).toEqual(JSON.parse(readBlock("json")));
});

const destinations = readTable("destination");
test.each(destinations.rows)("%s is taken by the lists that the page names", (_, ...cells) => {
  const [examples, ...shown] = cells;
  const lists = destinations.titles.flatMap(listCode);
  for (const entry of listCode(examples)) {
    const found = lists.map((list) => (acceptsDestination(list, entry) ? "yes" : "no"));
    expect(found, entry).toEqual(shown);
  }
});

const precedence = readTable("options");
test.each(precedence.rows)("%s allows the addresses that the page shows", (options, ...shown) => {
  const network = closeAllowList(parseOptions(listCode(options).join(" ")).network);
  expect(networkProblems(network)).toEqual([]);
  const node = { mode: "open", allow: [], deny: [], hosts: [] } as const;
  const isAllowed = createAddressCheck(node, toGuestNetwork(network).network);
  const found = precedence.titles
    .flatMap(listCode)
    .map((address) => (isAllowed({ address, port: 443 }) ? "allowed" : "denied"));
  expect(found).toEqual(shown);
});

test.each(readTable("to").rows)("the rules to %s are accepted", (_, cell) => {
  expect(listExamples(cell).map((texts) => acceptsRules(texts))).toEqual([true]);
});

const paths = readTable("request");
test.each(paths.rows)("%s match the rules that the page shows", (requests, ...shown) => {
  const rules = paths.titles.flatMap(listCode).map((text) => parseHttpRule(text));
  for (const path of listCode(requests)) {
    const found = rules.map((rule) => (findRule([rule], "GET", path) ? "matches" : "no"));
    expect(found, path).toEqual(shown);
  }
});

test.each(readTable("refused").rows)("%s is refused, unlike its correction", (wrong, _, right) => {
  const isForSecret = wrong.startsWith("for a secret");
  for (const texts of listExamples(wrong))
    expect(acceptsRules(texts, isForSecret), texts.join()).toBe(false);
  for (const texts of listExamples(right))
    expect(acceptsRules(texts, isForSecret), texts.join()).toBe(true);
});

test.each([
  "deny POST",
  "deny /admin",
  `deny ALL ${HOST}`,
  `deny ${HOST}/users/{id}`,
  `deny ${HOST}/users/:id`,
  "deny 203.0.113.7",
  `deny ${HOST}/a?b=c`,
  `deny ${HOST} X-Admin: 1`,
  `allow ${HOST} X-Key: \${secret.KEY}`,
])("%s is refused too, because it would not do what it appears to say", (text) => {
  expect(acceptsRules([text])).toBe(false);
});

test.each(["deny other.example.com", `deny ${HOST}:8443`])(
  "%s is refused for a secret that is never sent there",
  (text) => expect([acceptsRules([text]), acceptsRules([text], true)]).toEqual([true, false]),
);

test.each(["*", "api.*.com", "https://example.com", "10.0.0.1-9"])("no list takes %s", (entry) => {
  const lists = destinations.titles.flatMap(listCode);
  expect(lists.filter((list) => acceptsDestination(list, entry))).toEqual([]);
});
