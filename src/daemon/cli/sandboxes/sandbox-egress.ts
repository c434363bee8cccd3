/**
 * `sandbox egress` and `sandbox requests`, and the options for HTTP rules and an upstream proxy.
 */
import { InvalidArgumentError, Option } from "commander";
import type { Command } from "commander";
import { formatEgress, parseSecretUse } from "../../../domain/core.ts";
import type { EgressRequest, HttpRule, LoggedRequest, SandboxInfo } from "../../../domain/index.ts";
import { type CliContext, withJson } from "../kit/context.ts";
import { json, lines, table } from "../kit/table.ts";

export interface EgressFlags {
  secret?: string[];
  http?: HttpRule[];
  proxy?: string;
}

const RULE =
  /^(allow|deny) +(?:([A-Z,-]+) +)?(?:(https?):\/\/)?([^\s/]+)(\/\S*)?(?: +([^\s:]+): *(.*))?$/;

function ruleFlag(text: string, earlier: HttpRule[] = []): HttpRule[] {
  const [, action, methods, scheme, host, path, header, value] = RULE.exec(text.trim()) ?? [];
  if (action === undefined)
    throw new InvalidArgumentError(
      "It must be like 'allow GET,HEAD api.example.com/v1/*' or 'deny *'.",
    );
  return [
    ...earlier,
    {
      action,
      methods: methods?.split(","),
      scheme,
      host: host === "*" ? undefined : host,
      path,
      headers: header && { [header]: value },
    } as HttpRule,
  ];
}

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
export const toEgress = ({ secret, http, proxy }: EgressFlags): EgressRequest | undefined =>
  (secret ?? http ?? proxy) === undefined
    ? undefined
    : {
        secrets: secret?.map(parseSecretUse),
        rules: http,
        proxy: proxy === undefined ? undefined : { url: proxy },
      };

export function egressRows({ egress }: SandboxInfo): [string, string][] {
  const { secrets, rules, proxy } = formatEgress(egress);
  return [
    ["secrets", secrets],
    ["http_rules", rules],
    ["proxy", proxy],
  ];
}

const requestTable = (items: readonly LoggedRequest[]): string =>
  table(
    [
      ...["TIME", "METHOD", "HOST", "PATH", "STATUS", "SENT", "RECEIVED", "RULE", "SECRETS"],
      ...["ERROR", "CHANGED"],
    ],
    items.map((one) =>
      [
        one.time,
        one.method,
        one.host,
        one.path,
        one.status,
        one.sent_bytes,
        one.received_bytes,
        one.rule ?? "",
        one.secrets.join(),
        one.error ?? "",
        one.response_changes?.join() ?? "",
      ].map(String),
    ),
  );

export function registerEgress(group: Command, context: CliContext): void {
  addEgressFlags(withJson(group.command("egress")))
    .description("show a sandbox's secrets, or replace its HTTP rules and its proxy")
    .argument("<sandbox>", "sandbox id or name")
    .option("--clear", "remove the rules and the proxy")
    .action((id: string, flags: EgressFlags & { clear?: true; json?: true }, command: Command) =>
      context.withClient(command, async (client) => {
        const body = toEgress(flags) ?? (flags.clear && {});
        const one = await (body === undefined
          ? client.call("GET /v1/sandboxes/{id}", { params: { id } })
          : client.call("PUT /v1/sandboxes/{id}/egress", { params: { id }, body }));
        context.io.out(
          flags.json ? json(one) : lines([["sandbox_id", one.sandbox_id], ...egressRows(one)]),
        );
      }),
    );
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
