/** Groups the options in the help of commands that have many, with the common options first. */
import { type Command, Option } from "commander";
import { commandPath } from "../kit/command-tree.ts";

/** Long options without their dashes, by heading. A command need not have all of them. */
type Groups = Readonly<Record<string, string>>;

const LOGIN = "registry-username registry-password-file registry-password-stdin";

const RUN: Groups = {
  "Common options": "name detach interactive tty rm env volume publish cpus memory timeout secret",
  Command: "workdir user env-file entrypoint idle",
  "Image or template": `template-id pull platform boot ${LOGIN}`,
  Files: "mount tmpfs read-only writable-layer-size shm-size disk-sync no-disk-sync",
  "Ports and networks":
    "publish-all publish-here public-ports network network-alias link hostname domainname " +
    "add-host dns name-server hide-localhost",
  "Outgoing traffic":
    "allow-out deny-out allow-internet-access no-allow-internet-access remove-rule open http " +
    "proxy clear-http",
  Lifecycle: "restart on-timeout auto-resume sleep-after durable no-durable checkpoint-every",
  Limits: "max-cpus max-memory cpu-limit disk-rate disk-iops network-rate pids-limit ulimit",
  "Placement and labels": "count node node-label id label label-file",
  "Compatibility with docker": "container container-memory container-cpus init cap-add privileged",
  "Log and output": "log-size log-blocking quiet json help",
};

const TEMPLATE: Groups = {
  "Common options": "image name tag file build-arg expose expose-port cpu memory no-memory",
  "Build steps": "target no-cache secret no-secrets network add-host ulimit check",
  "Command and readiness": "cmd arg env env-file user idle start ready probe no-probe probe-path",
  Image: `platform writable-layer-size ${LOGIN} registry-password`,
  Network:
    "allow-internet-access no-allow-internet-access allow-out-cidr deny-out-cidr dns " +
    "open network-type with-cube-ca no-with-cube-ca",
  "Storage and labels":
    "node instance-type on-demand no-on-demand copies expire-after label label-file",
  Request: "sandbox-id request-id",
  "Waiting and output": "wait detach interval progress quiet json help",
};

const PROJECT: Groups = {
  Quotas:
    "max-sandboxes max-memory max-cpus max-disk max-lifetime max-paused max-starts-per-minute " +
    "max-networks",
  "Policy of guests":
    "allow-out deny-out allow-internet-access no-allow-internet-access remove-rule open-network " +
    "max-disk-rate max-disk-iops max-network-rate",
  Permissions: "allow-image-path allow-address allow-login",
  "Defaults of sandboxes": "sleep-after durable checkpoint-every",
  Output: "json help",
};

const IMAGE_FILE: Groups = {
  "Common options": "output force platform free-space",
  File: "manifest with-cube-ca no-sync",
  Registry: `${LOGIN} registry-auth-file registry-ca-file insecure-registries config`,
  Output: "json help",
};

const BY_COMMAND: Readonly<Record<string, Groups>> = {
  run: RUN,
  create: RUN,
  "sandbox run": RUN,
  build: TEMPLATE,
  "tpl build": TEMPLATE,
  "tpl create-from-image": TEMPLATE,
  "tpl commit": TEMPLATE,
  "project create": PROJECT,
  "project update": PROJECT,
  "image build": IMAGE_FILE,
};

function sortIntoGroups<T>(groups: Groups, items: readonly T[]): Map<string, T[]> {
  const pick = (name: string) =>
    items.filter((item) => item instanceof Option && item.name() === name);
  const sorted = new Map<string, T[]>(
    Object.entries(groups).map(([title, names]) => [`${title}:`, names.split(" ").flatMap(pick)]),
  );
  const placed = [...sorted.values()].flat();
  const others = items.filter((item) => !placed.includes(item));
  const filled = [...sorted.set("Other options:", others)].filter(([, list]) => list.length > 0);
  // Scripts read the flags from "Options:" up to the next line that is not indented.
  return new Map(
    filled.map(([title, list], index) => [`${index === 0 ? "Options:\n" : ""} ${title}`, list]),
  );
}

/** Must follow whatever copies settings to the commands. Options are sorted only for the help. */
export function groupOptions(command: Command): void {
  const groups = BY_COMMAND[commandPath(command)];
  if (groups !== undefined)
    command.configureHelp({ groupItems: (_all, visible) => sortIntoGroups(groups, visible) });
  command.commands.forEach(groupOptions);
}
