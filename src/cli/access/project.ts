/** `project`: the customers of a cluster, and what the operator allows each. */
import type { Command } from "commander";
import type { Project } from "../../domain/index.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import {
  defaultDurable,
  defaultInterval,
  durableDefaults,
  type DurableDefaultFlags,
} from "../kit/durable-flags.ts";
import { defaultSleepTime } from "../kit/sleep-time.ts";
import { json, table } from "../kit/table.ts";
import { quotaText, registerQuota, toQuota, withQuotaOptions, type QuotaFlags } from "./quota.ts";
import {
  policyText,
  registerPolicy,
  toPolicyRequest,
  withPolicyOptions,
  type PolicyFlags,
} from "./project-policy.ts";
import { registerSuspension } from "./project-suspension.ts";
import type { Output } from "../../client/api/plain-text.ts";

interface Flags extends QuotaFlags, PolicyFlags, DurableDefaultFlags {
  readonly json?: boolean;
  readonly allowImagePath?: string[];
  readonly allowAddress?: string[];
  readonly allowLogin?: string[];
  readonly sleepAfter?: number | "none";
}

const NAME = ["<name>", "its name, as `project list` shows it"] as const;

const withSettings = (command: Command): Command =>
  withPolicyOptions(withQuotaOptions(withJson(command)))
    .option(
      "--allow-image-path <folder>",
      "folder of the hosts below which its tokens may name images; repeat for more, or none",
      collect,
    )
    .option(
      "--allow-address <address>",
      "private or denied HOST, HOST:PORT or CIDR that its registries and webhooks may have; " +
        "repeat for more, or none",
      collect,
    )
    .option(
      "--allow-login <registry>",
      "registry for which its pulls use the nodes' saved logins; repeat for more, or none",
      collect,
    )
    .option(
      "--sleep-after <time>",
      "idle time after which its new sandboxes sleep by default, or none",
      defaultSleepTime,
    )
    .option(
      "--durable <setting>",
      "whether its new sandboxes outlive their node by default: on, off or none",
      defaultDurable,
    )
    .option(
      "--checkpoint-every <time>",
      "interval at which its new durable sandboxes are copied while they run, or none",
      defaultInterval,
    );

const parseList = (values: readonly string[] | undefined) =>
  values?.filter((value) => value !== "none");

const toSettings = (flags: Flags) => ({
  ...toQuota(flags),
  ...toPolicyRequest(flags),
  sleep_after_s: flags.sleepAfter === "none" ? null : flags.sleepAfter,
  ...durableDefaults(flags),
  image_paths: parseList(flags.allowImagePath),
  private_addresses: parseList(flags.allowAddress),
  registry_logins: parseList(flags.allowLogin),
});

const formatProjects = (projects: readonly Project[]): Output =>
  table(
    ["NAME", "LIMITS", "IMAGE_PATHS", "PRIVATE_ADDRESSES", "CREATED_AT"],
    projects.map(({ name, image_paths = [], private_addresses = [], created_at, ...quota }) => [
      name,
      quotaText(quota),
      image_paths.join(","),
      private_addresses.join(","),
      created_at,
    ]),
  );

export function registerProject(program: Command, context: CliContext): void {
  const { io } = context;
  const group = program
    .command("project")
    .description("projects, which keep the customers of a cluster apart");
  withSettings(group.command("create"))
    .description("create a project")
    .argument("<name>", "lower-case letters, digits and dashes")
    .action(async (name: string, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const body = { name, ...toSettings(flags) };
        const project = await client.call("POST /v1/projects", { body });
        if (flags.json === true) return io.out(json(project));
        io.out(`project ${name} is created\n`);
        io.err(`next: templatecenter token create --project ${name} --role write\n`);
      }),
    );
  withJson(group.command("list").alias("ls"))
    .description("list projects")
    .action(async (flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const list = await client.call("GET /v1/projects");
        io.out(flags.json === true ? json(list) : formatProjects(list.items));
        for (const { name, suspended } of flags.json === true ? [] : list.items) {
          if (suspended === undefined) continue;
          const { at, by, reason } = suspended;
          io.err(`note: ${name} was suspended at ${at} by ${by}${reason ? `: ${reason}` : ""}\n`);
        }
      }),
    );
  registerQuota(group, context);
  registerPolicy(group, context);
  withSettings(group.command("update"))
    .description("change a project's settings; those that are not given stay")
    .argument(...NAME)
    .action(async (name: string, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const project = await client.call("PUT /v1/projects/{name}", {
          params: { name },
          body: toSettings(flags),
        });
        if (flags.json === true) return io.out(json(project));
        io.out(formatProjects([project]));
        if (Object.values<unknown>(toPolicyRequest(flags)).some((value) => value !== undefined))
          io.out(policyText(project));
      }),
    );
  registerSuspension(group, context);
  group
    .command("delete")
    .alias("rm")
    .description("delete a project that owns nothing; its name can't be used again")
    .argument(...NAME)
    .action(async (name: string, _flags: unknown, command: Command) =>
      context.withClient(command, async (client) => {
        await client.call("DELETE /v1/projects/{name}", { params: { name } });
        io.out(`project ${name} is deleted\n`);
      }),
    );
}
