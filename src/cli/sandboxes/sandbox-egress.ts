/**
 * `sandbox egress` and `sandbox requests`, and the options for HTTP rules and an upstream proxy.
 */
import { InvalidArgumentError, Option } from "commander";
import type { Command } from "commander";
import type { Client } from "../../client/api/client.ts";
import { type CliIo, ExitCode } from "../../client/api/io.ts";
import {
  AppError,
  formatEgress,
  formatHttpRule,
  isAppError,
  parseHttpRule,
  parseSecretUse,
} from "../../domain/core.ts";
import type {
  EgressRules,
  HttpRule,
  LoggedRequest,
  RequestDecision,
  SandboxInfo,
  StartEgress,
} from "../../domain/index.ts";
import { type CliContext, collect, withJson } from "../kit/context.ts";
import { json, lines, table } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

export interface EgressFlags {
  secret?: string[];
  http?: HttpRule[];
  proxy?: string;
  clearHttp?: true;
}

/** The daemon checks rules too, but a mistake should show before a pull. */
export function readRuleFlag(parse: () => HttpRule): HttpRule {
  try {
    return parse();
  } catch (error) {
    throw isAppError(error) ? new InvalidArgumentError(error.message) : error;
  }
}

const ruleFlag = (text: string, earlier: HttpRule[] = []): HttpRule[] => [
  ...earlier,
  readRuleFlag(() => parseHttpRule(text, earlier)),
];

/** The daemon chooses the place of an added rule, so the order of these flags is no mistake. */
const addedRuleFlag = (text: string, earlier: HttpRule[] = []): HttpRule[] => [
  ...earlier,
  readRuleFlag(() => parseHttpRule(text)),
];

export const httpRuleOption = (): Option =>
  new Option(
    "--http <rule>",
    "'allow|deny [METHODS] HOST[/PATH] [HEADER: VALUE]'; the first match decides (repeat)",
  ).argParser(ruleFlag);

export const addEgressFlags = (command: Command): Command =>
  command
    .addOption(httpRuleOption())
    .option("--proxy <url>", "HTTP or SOCKS5 proxy for its TCP connections");

/** Undefined without any of the options. */
export const toEgress = ({
  secret,
  http,
  proxy,
  clearHttp,
}: EgressFlags): StartEgress | undefined =>
  (secret ?? http ?? proxy ?? clearHttp) === undefined
    ? undefined
    : {
        secrets: secret?.map(parseSecretUse),
        rules: http,
        proxy: proxy === undefined ? undefined : { url: proxy },
        replace: clearHttp,
      };

export function egressRows({ egress }: SandboxInfo): [string, string][] {
  const { secrets, rules, proxy } = formatEgress(egress);
  return [
    ["secrets", secrets],
    ["http_rules", rules],
    ["proxy", proxy],
  ];
}

const requestTable = (items: readonly LoggedRequest[]): Output =>
  table(
    [
      ...["TIME", "METHOD", "HOST", "PATH", "STATUS", "SENT", "RECEIVED", "RULE", "SECRETS"],
      ...["ERROR", "CHANGED", "RULE_TEXT"],
    ],
    items.map((request) =>
      [
        request.time,
        request.method,
        request.host,
        request.path,
        request.status,
        request.sent_bytes,
        request.received_bytes,
        request.rule ?? "",
        request.secrets.join(),
        request.error ?? "",
        request.response_changes?.join() ?? "",
        request.rule_text ?? "",
      ].map(String),
    ),
  );

interface ChangeFlags extends EgressFlags {
  clear?: true;
  addHttp?: HttpRule[];
  removeHttp?: string[];
  setProxy?: string;
  removeProxy?: true;
  check?: string;
  json?: true;
}

export function reportRemoved(io: CliIo, { rules = [], proxy }: EgressRules): void {
  for (const rule of rules) io.err(`removed the rule '${formatHttpRule(rule)}'\n`);
  if (proxy !== undefined) io.err(`removed the proxy ${proxy.url}\n`);
}

/** Undefined if the flags change nothing. */
function sendChange(client: Client, id: string, flags: ChangeFlags) {
  const params = { id };
  const whole = toEgress({ ...flags, clearHttp: flags.clear });
  if (whole !== undefined)
    return client.call("PUT /v1/sandboxes/{id}/egress", { params, body: whole });
  const { addHttp, removeHttp, setProxy, removeProxy } = flags;
  if ((addHttp ?? removeHttp ?? setProxy ?? removeProxy) === undefined) return undefined;
  const proxy = setProxy === undefined ? removeProxy && null : { url: setProxy };
  const body = { add_rules: addHttp, remove_rules: removeHttp, proxy };
  return client.call("POST /v1/sandboxes/{id}/egress/changes", { params, body });
}

async function showEgress(
  io: CliIo,
  client: Client,
  id: string,
  flags: ChangeFlags,
): Promise<void> {
  const changed = await sendChange(client, id, flags);
  if (changed?.removed !== undefined) reportRemoved(io, changed.removed);
  const rules = changed?.egress?.rules ?? [];
  if (rules.every(({ action }) => action === "allow") && rules.some(({ headers }) => !headers))
    io.err(
      "warning: no rule denies, and a request without a match is allowed; 'deny *' closes the rest\n",
    );
  const sandbox = changed ?? (await client.call("GET /v1/sandboxes/{id}", { params: { id } }));
  io.out(
    flags.json
      ? json(sandbox)
      : lines([["sandbox_id", sandbox.sandbox_id], ...egressRows(sandbox)]),
  );
}

const formatRule = ({ rule, rule_text }: RequestDecision): string =>
  rule === undefined ? "none" : `${rule} ${rule_text}`;
const formatResult = ({ allowed }: RequestDecision): string => (allowed ? "allowed" : "denied");

/** @throws ExitCode 1 for a request that would fail */
async function showCheck(
  io: CliIo,
  client: Client,
  words: readonly (string | undefined)[],
  { check: method = "", json: isJson }: ChangeFlags,
): Promise<void> {
  // The option may stand before the sandbox, and its URL is then the first argument.
  const [id, url] = words[0]?.includes("://") === true ? words.toReversed() : words;
  if (id === undefined || url === undefined)
    throw new AppError(
      "invalid_request",
      "--check needs a method and a URL: `sandbox egress SANDBOX --check GET https://HOST/PATH`",
    );
  const check = await client.call("GET /v1/sandboxes/{id}/egress/check", {
    params: { id },
    query: { method, url },
  });
  const secrets = check.secrets.map((secret): [string, string] => [
    "secret",
    secret.allowed ? `${secret.name} allowed` : `${secret.name} denied by ${formatRule(secret)}`,
  ]);
  io.out(
    isJson
      ? json(check)
      : lines([
          ["request", formatResult(check)],
          ["rule", formatRule(check)],
          ["reason", check.reason],
          ...secrets,
        ]),
  );
  if (!check.allowed) throw new ExitCode(1);
}

const LIST_OPTIONS = ["http", "proxy", "clear"];
const changeOption = (flags: string, description: string): Option =>
  new Option(flags, description).conflicts([...LIST_OPTIONS, "check"]);

export function registerEgress(group: Command, context: CliContext): void {
  const { io } = context;
  addEgressFlags(withJson(group.command("egress")))
    .summary("show, check or change a sandbox's HTTP rules and its proxy")
    .description(
      "show, check or change a sandbox's HTTP rules and its proxy; --http puts its rules before the present rules",
    )
    .argument("<sandbox>", "sandbox id or name")
    .argument("[url]", "for --check")
    .option("--clear", "first remove the rules and the proxy")
    .addOption(
      changeOption("--add-http <rule>", "add a rule, and keep the rest (repeat)").argParser(
        addedRuleFlag,
      ),
    )
    .addOption(
      changeOption(
        "--remove-http <rule>",
        "remove the rule with this text or name, and keep the rest (repeat)",
      ).argParser(collect),
    )
    .addOption(changeOption("--set-proxy <url>", "set the proxy, and keep the rules"))
    .addOption(
      changeOption("--remove-proxy", "remove the proxy, and keep the rules").conflicts("setProxy"),
    )
    .addOption(
      new Option(
        "--check <method>",
        "as --check METHOD URL: name the rule that decides about the request; exit code 1 if it would fail",
      ).conflicts(LIST_OPTIONS),
    )
    .action((id: string, url: string | undefined, flags: ChangeFlags, command: Command) => {
      if (flags.check === undefined && url !== undefined)
        throw new AppError(
          "invalid_request",
          `unexpected argument ${url}: put a rule in quotes, and a URL after --check METHOD`,
        );
      return context.withClient(command, (client) =>
        flags.check === undefined
          ? showEgress(io, client, id, flags)
          : showCheck(io, client, [id, url], flags),
      );
    });
  withJson(group.command("requests"))
    .description("list a sandbox's latest requests to hosts with a secret or an HTTP rule")
    .argument("<sandbox>", "sandbox id or name")
    .action((id: string, flags: { json?: true }, command: Command) =>
      context.withClient(command, async (client) => {
        const list = await client.call("GET /v1/sandboxes/{id}/requests", { params: { id } });
        context.io.out(flags.json ? json(list) : requestTable(list.items));
      }),
    );
}
