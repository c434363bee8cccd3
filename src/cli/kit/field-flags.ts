/** Which options and arguments can have supplied a field of a request. */
import { isIndex } from "../../domain/core.ts";

/** Objects that only group fields, and have no option of their own. */
const GROUPS = new Set([
  ...["guest", "main", "limits", "egress", "network", "cube_network_config", "create_request"],
  ...["container_overrides", "resources", "security_context", "dns_config", "identity"],
]);

export const isGroup = (field: string): boolean => GROUPS.has(field);

/**
 * Fields whose option or argument has another name in some command. Otherwise `max_memory_mib` is
 * `--max-memory`, and `labels` is `--label`. Paths are without groups and indexes.
 */
const INPUTS = new Map<string, readonly string[]>(
  Object.entries({
    name: ["templates", "objects"],
    snapshot: ["name"],
    alias: ["name"],
    display_name: ["name", "alias"],
    distribution_scope: ["node"],
    node_ids: ["node"],
    source_image_ref: ["image"],
    image: ["image|template", "images"],
    sandbox_id: ["id"],
    snapshot_id: ["id"],
    template_id: ["id", "image|template"],
    expected_template_id: ["from"],
    exposed_ports: ["expose-port", "expose"],
    ports: ["publish"],
    command: ["cmd"],
    "start/command": ["start"],
    "start/ready": ["ready"],
    "probe/path": ["probe-path"],
    servers: ["dns"],
    domain_name: ["domainname"],
    hosts: ["add-host"],
    step_hosts: ["add-host"],
    step_ulimits: ["ulimit"],
    shm_bytes: ["shm-size"],
    log_bytes: ["log-size"],
    "container/memory_bytes": ["container-memory"],
    "container/cpu_millis": ["container-cpus"],
    mem: ["memory"],
    env: ["env-file"],
    envs: ["env-file"],
    labels: ["label-file"],
    working_dir: ["workdir"],
    volumes: ["mount"],
    mounts: ["volume"],
    folders: ["volume", "mount"],
    "networks/aliases": ["network-alias"],
    "networks/links": ["link"],
    aliases: ["alias"],
    address: ["ip"],
    reserved: ["reserve"],
    allow_out: ["allow-out-cidr"],
    deny_out: ["deny-out-cidr"],
    grace_s: ["timeout"],
    timeout_s: ["time"],
    sleep_after_s: ["time"],
    delete_when: ["rm"],
    copies: ["n"],
    cpu_millis: ["cpu-limit"],
    disk_bytes_per_s: ["disk-rate"],
    network_bytes_per_s: ["network-rate"],
    max_disk_bytes_per_s: ["max-disk-rate"],
    max_network_bytes_per_s: ["max-network-rate"],
    ttl_seconds: ["ttl", "expires"],
    image_paths: ["allow-image-path"],
    private_addresses: ["allow-address"],
    registry_logins: ["allow-login"],
    registry_password: ["registry-password-file", "registry-password-stdin"],
    secret: ["secret-file"],
    rules: ["http"],
    add_rules: ["add-http"],
    remove: ["remove-rule"],
    replace_rules: ["clear-http"],
    remove_rules: ["remove-http"],
    proxy: ["set-proxy"],
    method: ["check"],
    url: ["check"],
    "annotations/cube.master.appsnapshot.version": ["template-version"],
    "annotations/cube.master.appsnapshot.template.version": ["template-version"],
    extra: ["set"],
    sha256: ["uploads"],
  }),
);

export interface InputCandidates {
  /** Long options without their dashes, and names of arguments. */
  readonly names: readonly string[];
  readonly field: string;
  /** The keys below that field. */
  readonly rest: readonly string[];
}

function listNames(path: string): string[] {
  const bare = path.replace(/_(s|ms|bytes|mib|id)$/, "");
  const derived = [path, bare, bare.replace(/s$/, "")].map((name) => name.replaceAll("_", "-"));
  return [...derived, ...(INPUTS.get(path) ?? [])];
}

/** Lists the candidates for a field, and then those for the field that contains it. */
export function listCandidates(path: readonly string[]): InputCandidates[] {
  const keys = path.filter((key) => !isIndex(key));
  while (keys.length > 1 && isGroup(keys[0] ?? "")) keys.shift();
  return [2, 1]
    .filter((length) => length <= keys.length)
    .map((length) => ({
      names: listNames(keys.slice(0, length).join("/")),
      field: keys[length - 1] ?? "",
      rest: keys.slice(length),
    }));
}
