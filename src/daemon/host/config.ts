/**
 * Loads the daemon's configuration with one schema for all sources. Flags override environment
 * variables (`TEMPLATECENTER_KEY`), which override the TOML file, which overrides the defaults. An
 * error names the key, the value, its source and what was expected.
 */
import { isAbsolute, resolve } from "node:path";
import { parse, TomlError } from "smol-toml";
import { z } from "zod";
import {
  ACCELERATOR_SETTINGS,
  ARCHITECTURES,
  AppError,
  GUEST_NETWORK_MODES,
  LIMITS,
  MAX_CONCURRENT_JOBS,
  type HostSize,
  findConcurrency,
  findConcurrentJobs,
  MAX_NODE_LABELS,
  MIN_CHUNK_CACHE_BYTES,
  NO_DEADLINE_MS,
  type StorageThresholds,
  WEAK_ISOLATIONS,
  durationProblem,
  errorText,
  isProxyException,
  isSafeId,
  nearest,
  parseDestination,
  parseDurationMs,
  parseImagePattern,
  parseKeyRule,
  parseNodeLabel,
  parseRegistryMirror,
  parseSizeBytes,
  proxyUrlSchema,
  DEFAULT_GUEST_SUBNET,
  guestSubnetSchema,
  toFieldProblem,
} from "../../domain/index.ts";
import { HOST_ARCHITECTURE } from "../../system/architecture.ts";
import { SYSTEM_DATA_DIR } from "../../system/data-folder.ts";
import { parseMemberAddress } from "../../system/member-address.ts";
import { SYSTEM_GUEST_DIR, defaultGuestDir } from "./guest-folder.ts";
import { isHttpUrl } from "./tracing/target.ts";

const THRESHOLDS = /^\d{1,3}(,\d{1,3}){2}$/;
const MIB = 1024 ** 2;

const boolean = z.union([z.boolean(), z.stringbool()], "must be true or false");

const list = z.union([
  z.array(z.string()),
  z.string().transform((text) =>
    text
      .split(",")
      .map((part) => part.trim())
      .filter(Boolean),
  ),
]);
/**
 * Accepts a list whose items `read` can parse. The errors of `read` say what is wrong with an item.
 */
const listSchema = (read: (item: string) => unknown) =>
  list.superRefine((items, context) => {
    for (const item of items) {
      try {
        read(item);
      } catch (error) {
        context.addIssue({ code: "custom", message: errorText(error) });
      }
    }
  });

/** Accepts destinations of guests, as many as a sandbox's own rules may have. */
const destinations = (withDomains: boolean) =>
  listSchema((item) => {
    const found = parseDestination(item);
    if (found !== undefined && (withDomains || "network" in found)) return;
    const domain = withDomains ? ", mirror.example.com:443" : "";
    throw new Error(
      `${JSON.stringify(item)} is no destination such as 10.1.0.0/16, 10.1.2.3:3128${domain} or [fd00::1]:443`,
    );
  }).refine((items) => items.length <= 1_000, "must have at most 1000 entries");

/**
 * Accepts a number, or its digits, as flags and environment variables have them. A blank is not 0.
 */
const count = (min: number, max: number) =>
  z
    .union([z.number(), z.string().regex(/^\d+$/).transform(Number)], `must be ${min} to ${max}`)
    .pipe(z.number().int().min(min).max(max));

/**
 * Accepts a duration with its unit. A number is taken as text, so that 0 needs no unit.
 * @param examples for the error
 * @param min milliseconds
 */
export const duration = (examples: string, min = 0) =>
  z.coerce.string().refine((text) => (parseDurationMs(text) ?? -1) >= min, {
    error: ({ input }) =>
      durationProblem(
        String(input),
        `must be a duration such as ${examples}, with its unit${min > 0 ? " and more than 0" : ""}`,
      ),
  });

/** Converts a text that `duration` has accepted to milliseconds. */
export const durationMs = (text: string): number => parseDurationMs(text) ?? 0;

/** Accepts a number of seconds, or a duration. */
const seconds = z.union([
  z.number(),
  z.string().transform((text) => (parseDurationMs(text, 1_000) ?? Number.NaN) / 1_000),
]);

const UPLOAD_RANGE = "must be 0 to 1000000 MiB/s, or a size such as 100m or 1g";
/** Accepts MiB per second as a number, or a size, also written with /s. */
const rate = z
  .union(
    [
      z.number().int(),
      z.string().transform((text) => {
        const bytes = parseSizeBytes(text.replace(/\/s$/, ""), MIB);
        return bytes === undefined ? (/^\s*0+\s*$/.test(text) ? 0 : Number.NaN) : bytes / MIB;
      }),
    ],
    UPLOAD_RANGE,
  )
  .pipe(z.number(UPLOAD_RANGE).min(0, UPLOAD_RANGE).max(1_000_000, UPLOAD_RANGE));

function isAscending(text: string): boolean {
  const [a = 0, b = 0, c = 0] = text.split(",").map(Number);
  return 0 < a && a <= b && b <= c && c <= 100;
}

export const listenSchema = z.string().transform((text, context) => {
  const match = /^(?:\[([0-9a-fA-F:]+)\]|([^:\s]+)):(\d{1,5})$/.exec(text);
  const port = Number(match?.[3]);
  if (match === null || port > 65_535) {
    context.addIssue({ code: "custom", message: "must be HOST:PORT, such as 127.0.0.1:7330" });
  }
  return { host: match?.[1] ?? match?.[2] ?? "", port };
});

const proxyUrl = z
  .string()
  .refine(
    (url) => url === "" || proxyUrlSchema.safeParse(url).success,
    "must be http://, https:// or socks5://[USER:PASSWORD@]HOST:PORT, with a password percent-encoded",
  )
  .default("");

/** Keys whose URLs may have a password. */
const LOGIN_KEYS = ["proxy", "guest_proxy", "otlp_endpoint"];

/** Writes a value as TOML, without a login. The value may be no valid URL. */
const formatValue = (key: string, value: unknown): string =>
  LOGIN_KEYS.includes(key)
    ? JSON.stringify(value).replace(/^("\w+:\/\/|"?).*@/, "$1***@")
    : JSON.stringify(value);

/** CubeSandbox's path, at which a file need not exist. */
export const DEFAULT_CA_FILE = "/etc/cube/ca/cube-root-ca.crt";

const MULTIADDR = /^\/(ip4|ip6|dns|dns4|dns6)\/[^/\s]+\/tcp\/\d{1,5}$/;
const TERM_RANGE = "must be 0.5 to 600 seconds, such as 8 or 8s";

export const configSchema = z.strictObject({
  data_dir: z
    .string()
    .min(1)
    .default(SYSTEM_DATA_DIR)
    .describe(
      "folder for all of the daemon's data; an ordinary user's default is $XDG_DATA_HOME/templatecenter",
    ),
  node_id: z
    .string()
    .refine(isSafeId, "must be letters, digits, dots and dashes")
    .describe("this node's name; default: the host name"),
  listen: listenSchema.prefault("127.0.0.1:7330").describe("HTTP address; port 0 takes a free one"),
  p2p_listen: z
    .string()
    .regex(MULTIADDR, "must be a multiaddr such as /ip4/0.0.0.0/tcp/7331")
    .default("/ip4/0.0.0.0/tcp/7331")
    .describe(
      "where a cluster member listens for other members; a node without a cluster does not listen",
    ),
  p2p_announce: list
    .default([])
    .describe("multiaddrs at which other members reach this node, if not its own addresses"),
  swarm_port: z
    .union([z.enum(["auto", "off"]), count(0, 65_535)], "must be auto, off or a port")
    .default("auto")
    .describe("port on which members fetch artifacts' chunks; auto: the p2p port + 10"),
  join: z.string().default("").describe("join token of a cluster, used only at the first start"),
  cluster_secret_file: z
    .string()
    .default("")
    .describe(
      "file with a text of at least 32 characters; nodes with the same text form one cluster; " +
        "read at each use; see docs/operate/clusters.md",
    ),
  peers: listSchema(parseMemberAddress)
    .default([])
    .describe(
      "HOST[:PORT] of the nodes with that secret, by default on port 7331; a name may have many addresses",
    ),
  bootstrap_expect: count(0, 1_000)
    .default(0)
    .describe("number of peers that must respond before they found a cluster; 0: only join one"),
  remove_absent_after: duration("0s, 30m or 24h")
    .default("0s")
    .describe("a member that is down for this long is removed if no data is lost; 0s: never"),
  accept_sandbox_loss: boolean
    .default(false)
    .describe(
      "a dead member is removed or replaced although it has sandboxes that are not durable",
    ),
  session_term: seconds
    .pipe(z.number(TERM_RANGE).min(0.5, TERM_RANGE).max(600, TERM_RANGE))
    .default(LIMITS.sessionTermMs / 1_000)
    .describe("seconds until a leader that is gone is replaced"),
  upload_limit: rate
    .default(0)
    .describe(
      "limit for sending images, disks and memory to other members and the bucket, in MiB/s; 0: no limit",
    ),
  driver: z
    .enum(["auto", "qemu", "rootfs", "exec"])
    .default("auto")
    .describe("runtime driver: auto, qemu, rootfs or exec"),
  exec_driver: z
    .string()
    .refine((path) => path === "" || isAbsolute(path), "must be an absolute path")
    .default("")
    .describe("absolute path of the exec driver's executable; see docs/reference/exec-driver.md"),
  guest_dir: z
    .string()
    .min(1)
    .default(SYSTEM_GUEST_DIR)
    .describe(
      "folder of the guest kernel and initramfs that `templatecenter guest install` creates; " +
        "by default in data_dir if this one cannot be written",
    ),
  guest_network: z
    .enum(["auto", ...GUEST_NETWORK_MODES])
    .default("auto")
    .describe(
      "what guests reach: internet (public addresses only), open or isolated; auto: internet " +
        "in every new data folder; see docs/use/network.md",
    ),
  guest_network_allow: destinations(true)
    .default([])
    .describe(
      "private destinations that guests reach in the mode internet, such as a mirror: " +
        "addresses, networks and domains, each with an optional :PORT",
    ),
  guest_network_deny: destinations(false)
    .default([])
    .describe(
      "addresses and networks that no guest reaches, nor the pulls and webhooks of projects, " +
        "each with an optional :PORT",
    ),
  guest_subnet: guestSubnetSchema
    .default(DEFAULT_GUEST_SUBNET)
    .describe(
      "the /24 between each guest and this host, whose real addresses guests cannot reach; see docs/use/network.md",
    ),
  proxy: proxyUrl.describe(
    "HTTP or SOCKS5 proxy for the daemon's requests and for guests' TCP connections to public " +
      "addresses; blank: none; see docs/start/hosts.md",
  ),
  no_proxy: listSchema((item) => {
    if (isProxyException(item)) return;
    throw new Error(`${JSON.stringify(item)} is no host such as example.com or 10.0.0.0/8`);
  })
    .default([])
    .describe(
      "what is reached without a proxy: domains with their subdomains, addresses and networks, " +
        "each with an optional :PORT",
    ),
  guest_proxy: proxyUrl.describe("a proxy for guests only, in place of `proxy`; blank: none"),
  architectures: list
    .pipe(z.array(z.enum(Object.keys(ARCHITECTURES))))
    .refine((names) => new Set(names).size === names.length, "must name each architecture once")
    .default([])
    .describe(
      "architectures of guests, the preferred one first, such as arm64,amd64; those that the host " +
        "lacks are emulated; empty: only the host's; see docs/operate/architectures.md",
    ),
  guest_cpu: z
    .string()
    .regex(/^[\w.-]+$/, "must be a model that QEMU's `-cpu help` lists")
    .default("max")
    .describe(
      "CPU model of guests that boot from now on; a saved guest runs on every host that has its " +
        "features; see docs/start/hosts.md",
    ),
  nested_virtualization: z
    .enum(["off", "on"])
    .default("off")
    .describe("on: guests that boot from now on can run virtual machines; for trusted code only"),
  cgroups: z
    .enum(["auto", "on", "off"])
    .default("auto")
    .describe(
      "whether each VM gets a cgroup below the daemon's; auto: if that is delegated to the " +
        "daemon's user; on: also for root and in containers; see docs/operate/isolation.md",
    ),
  accelerator: z
    .enum(ACCELERATOR_SETTINGS)
    .default("auto")
    .describe(
      "kvm: wait while KVM does not work; emulation: never use KVM, not for untrusted code; auto: " +
        "emulate only if KVM has never worked here; see docs/start/hosts.md",
    ),
  allow_weak_isolation: list
    .pipe(z.array(z.enum(WEAK_ISOLATIONS)))
    .default([])
    .describe(
      "what the guests of projects may run with: no-landlock, and emulation that accelerator = " +
        "auto has fallen back to; not for untrusted code; see docs/operate/isolation.md",
    ),
  kvm_trial_timeout: duration("10s or 1m", 1)
    .default("10s")
    .describe("time in which a trial guest must boot with KVM; busy or nested hosts may need more"),
  log_level: z
    .enum(["debug", "info", "warn", "error"])
    .default("info")
    .describe("lowest level that is logged: debug, info, warn or error; a reload applies a change"),
  log_format: z
    .enum(["auto", "json", "pretty", "journal"])
    .default("auto")
    .describe("format of log lines: auto, json, pretty or journal"),
  otlp_endpoint: z
    .string()
    .refine((url) => /^(off)?$/.test(url) || isHttpUrl(url), "must be off or http(s)://HOST:PORT")
    .default("")
    .describe(
      "URL of a collector of traces, or off; blank: as OTEL_* say; see docs/operate/monitoring.md",
    ),
  allowed_hosts: list
    .default([])
    .describe(
      "host names allowed in the Host header, besides addresses; *.DOMAIN for sandboxes' names",
    ),
  api_token_file: z
    .string()
    .default("")
    .describe("file with an admin token, read every 5 s; needed to listen beyond loopback"),
  tls_cert_file: z
    .string()
    .default("")
    .describe("PEM file with the certificate for HTTPS, and its chain; blank: plain HTTP"),
  tls_key_file: z.string().default("").describe("PEM file with the certificate's private key"),
  allow_plain_http: boolean
    .default(false)
    .describe("listen beyond loopback without a certificate, as behind a proxy that serves HTTPS"),
  audit_rows: count(1_000, 100_000_000)
    .default(LIMITS.auditRows)
    .describe("rows of the audit trail that this node keeps; the oldest are dropped"),
  ca_file: z
    .string()
    .default(DEFAULT_CA_FILE)
    .describe(
      "file with the CAs that the daemon and guests trust besides the usual ones, such as that of " +
        "a proxy that inspects HTTPS; PEM or DER",
    ),
  envd_path: z
    .string()
    .default("/usr/local/share/cubesandbox-envd/envd")
    .describe("in-guest agent (envd) that is added to a root filesystem on request"),
  insecure_registries: list
    .default([])
    .describe("registries used without TLS or certificate checks"),
  registry_mirrors: listSchema(parseRegistryMirror)
    .default([])
    .describe(
      "[REGISTRY=]URL of servers that are tried before a registry, by default Docker Hub; see " +
        "docs/operate/installing.md",
    ),
  registry_ca_file: z
    .string()
    .default("")
    .describe("file with the CAs that sign registries' certificates, PEM or DER"),
  registry_auth_file: z
    .string()
    .default("")
    .describe("file of `docker login` or `podman login`, which is read at each pull"),
  image_registries: listSchema(parseImagePattern)
    .default([])
    .describe(
      "registries and repositories whose images may be used, such as registry.example.com/team/*; " +
        "none: all; see docs/operate/supply-chain.md",
    ),
  image_digests: z
    .enum(["optional", "required"])
    .default("optional")
    .describe("required: images must be named by digest, not by tag"),
  image_keys: listSchema(parseKeyRule)
    .default([])
    .describe(
      "PATTERN=FILE: images that the pattern covers need a cosign signature by the public key in " +
        "the file",
    ),
  concurrent_builds: count(1, MAX_CONCURRENT_JOBS)
    .default(LIMITS.concurrentBuilds)
    .describe(
      "concurrent conversions of images, and beside them as many builds that run commands; the default grows with a host above eight cores",
    ),
  concurrent_boots: count(1, MAX_CONCURRENT_JOBS)
    .default(LIMITS.concurrentBoots)
    .describe("guests booted concurrently; the default grows with a host above eight cores"),
  vm_workers: count(1, 64)
    .default(1)
    .describe("threads that run VMs; the default is one for every eight cores, and at most 32"),
  on_demand_builds: z
    .enum(["off", "on"])
    .default("off")
    .describe("on: builds that this node receives, such as E2B's, are on demand by default"),
  drop_unused_images: z
    .enum(["off", "on"])
    .default("on")
    .describe("on: a node that is short of space drops pulled images until their next use"),
  build_cache_size: z
    .string()
    .refine(
      (text) => /^0+$/.test(text) || parseSizeBytes(text) !== undefined,
      "must be a size such as 20Gi or 500m, or 0",
    )
    .default("20Gi")
    .describe("disk space for the results of build steps, which later builds continue from"),
  chunk_cache_size: z
    .string()
    .refine(
      (text) => (parseSizeBytes(text) ?? 0) >= MIN_CHUNK_CACHE_BYTES,
      "must be a size of at least 16Mi, such as 20Gi",
    )
    .default("20Gi")
    .describe(
      "disk space for chunks of on-demand images that other nodes hold; the least recently used go first",
    ),
  sandbox_pool_size: z
    .union([z.literal("auto"), count(0, 64)], "must be auto or a whole number from 0 to 64")
    .default(LIMITS.sandboxPoolSize)
    .describe("VMs kept ready for images and each template in use; auto: by demand"),
  node_labels: listSchema(parseNodeLabel)
    .refine((items) => items.length <= MAX_NODE_LABELS, `must be at most ${MAX_NODE_LABELS} labels`)
    .default([])
    .describe("KEY=VALUE labels of this node, by which requests choose where sandboxes start"),
  memory_reserve: z
    .union([z.literal("auto"), count(0, 100_000_000)], "must be auto or a number of MiB")
    .default("auto")
    .describe(
      "memory in MiB that new sandboxes leave free; auto: 256 MiB, but from 1 % to 5 % of the memory",
    ),
  keep_guest_caches: boolean
    .default(false)
    .describe(
      "guests keep unused files in their cache, also in saves, until the node's memory runs out",
    ),
  job_deadline: duration("30s, 15m or 2h")
    .default("1h")
    .describe(
      "time after which a running job fails, without the time that it only waits: 30s, 15m, 2h; 0s: never",
    ),
  artifact_grace: duration("0s, 15m or 2h")
    .default("1h")
    .describe("how long an unreferenced artifact can still be undeleted: 0s, 15m, 2h"),
  orphan_grace: duration("0s, 15m or 2h")
    .default("1h")
    .describe("orphan files are removed after being unchanged for this long: 15m, 2h"),
  storage_thresholds: z
    .string()
    .regex(THRESHOLDS, "must be three percentages such as 70,85,95")
    .refine(isAscending, "must be three percentages, ascending, at most 100")
    .default("70,85,95")
    .describe(
      "percent of disk use at which the node warns, refuses new snapshots, refuses all new data",
    ),
  retention_keep_last: count(0, 1_000)
    .default(0)
    .describe("newest templates kept per name or image; must be the same on every node; 0: all"),
  retention_unused_ttl: duration("0s, 15m or 720h")
    .default("0s")
    .describe("templates are deleted after being unused for this long: 0s (never), 720h"),
  retention_grace: duration("0s, 15m or 24h")
    .default("24h")
    .describe("notice before retention deletes a template; the longest of all nodes applies"),
  on_demand_repair_after: duration("0s, 30s or 5m")
    .default("5m")
    .describe("a holder of on-demand images or snapshots that is down for this long is replaced"),
  durable_repair_after: duration("0s, 30s or 5m")
    .default("5m")
    .describe("after this time, others take over a down node's durable sandboxes and copies"),
  bucket_url: z
    .string()
    .refine(
      (url) => url === "" || (isHttpUrl(url) && /^https?:\/\/[^/@?#]+(\/[\w.-]+)?\/?$/.test(url)),
      "must be https://HOST/BUCKET or https://BUCKET.HOST, without a login or a further path",
    )
    .default("")
    .describe("URL of an S3 bucket that also holds the data; see docs/operate/bucket.md"),
  bucket_prefix: z
    .string()
    .regex(/^\w[\w.-]*(\/\w[\w.-]*)*$/, "must be a path such as templatecenter/prod")
    .default("templatecenter")
    .describe("folder in the bucket; a new encryption key needs a new folder"),
  bucket_region: z
    .string()
    .regex(/^[\w-]+$/, "must be a region such as eu-west-1")
    .default("us-east-1")
    .describe("the bucket's region"),
  bucket_credentials_file: z
    .string()
    .default("")
    .describe("file that sets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; blank: the environment"),
  bucket_key_file: z
    .string()
    .default("")
    .describe("file with the key that encrypts the bucket's data: 64 hexadecimal digits"),
  bucket_grace: duration("24h or 168h", 1)
    .default("168h")
    .describe("how long the bucket keeps deleted images and snapshots for older backups"),
  resnapshot_interval: duration("0s, 15m or 2h")
    .default("1s")
    .describe("pause between automatic rebuilds of stale replicas: 0s (never), 15m, 2h"),
});

/** Parses `storage_thresholds`: the percentages at which each storage mode begins. */
const parseThresholds = (text: string): StorageThresholds => {
  const [warn = 0, reject = 0, deleteOnly = 0] = text.split(",").map(Number);
  return { warn, reject, deleteOnly };
};

export type Config = z.output<typeof configSchema> & {
  readonly storage_limits: StorageThresholds;
  readonly build_cache_bytes: number;
  readonly chunk_cache_bytes: number;
  readonly job_deadline_ms: number;
  readonly kvm_trial_timeout_ms: number;
  readonly artifact_grace_ms: number;
  readonly orphan_grace_ms: number;
  readonly on_demand_repair_after_ms: number;
  readonly durable_repair_after_ms: number;
  readonly remove_absent_after_ms: number;
  readonly bucket_grace_ms: number;
  readonly resnapshot_interval_ms: number;
  readonly retention_unused_ttl_ms: number;
  readonly retention_grace_ms: number;
};
type Source = "flag" | "environment" | "file" | "default";

export interface LoadedConfig {
  readonly config: Config;
  readonly sources: Readonly<Record<string, Source>>;
}

const KEYS = Object.keys(configSchema.shape);
const PREFIX = "TEMPLATECENTER_";
export const environmentName = (key: string): string => `${PREFIX}${key.toUpperCase()}`;

function suggestion(unknown: string): string {
  const near = nearest(unknown, KEYS);
  return near === undefined ? "" : `; did you mean ${near}?`;
}

/** Variables with our prefix may belong to the client, so only near misses of a key are errors. */
function mistypedVariables(environment: Readonly<Record<string, string | undefined>>): string[] {
  return Object.keys(environment).flatMap((name) => {
    const key = name.startsWith(PREFIX) ? name.slice(PREFIX.length).toLowerCase() : "";
    const near = key === "" || KEYS.includes(key) ? undefined : nearest(key, KEYS, 2);
    if (near === undefined) return [];
    return [`${name}: unknown variable; did you mean ${environmentName(near)}?`];
  });
}

/**
 * Returns `:LINE` of a top-level key if a text search finds it; the TOML parser reports no
 * positions.
 */
function findLine(key: string, text: string): string {
  const line = text
    .split("\n")
    .findIndex((it) => it.replaceAll(/["'\s[\]]/g, "").split("=")[0] === key);
  return line < 0 ? "" : `:${line + 1}`;
}

function parseFile(text: string, path: string): Record<string, unknown> {
  try {
    return parse(text);
  } catch (cause) {
    const where = cause instanceof TomlError ? `${path}:${cause.line}` : path;
    // The parser's further lines quote the file, which may have a password.
    const [reason] = errorText(cause).split("\n");
    throw new AppError("config_invalid", `${where}: the file is not valid TOML`, { cause: reason });
  }
}

/** A key, and a text that continues it. The text may mention other keys in braces. */
type KeyProblem = readonly [key: string, text: string];

/** Lists the keys for forming a cluster that do not fit the others. */
function formationProblems(config: z.output<typeof configSchema>): KeyProblem[] {
  const { cluster_secret_file: file, peers, bootstrap_expect: expected } = config;
  if (file === "") {
    if (peers.length > 0) return [["peers", "needs {cluster_secret_file}"]];
    if (expected === 0) return [];
    return [["bootstrap_expect", "needs {cluster_secret_file} and {peers}"]];
  }
  if (config.join !== "") return [["join", "must be left out with {cluster_secret_file}"]];
  if (peers.length === 0)
    return [
      ["cluster_secret_file", "needs {peers}, the names or addresses of the cluster's nodes"],
    ];
  const addresses = peers.map(parseMemberAddress);
  const { size } = new Set(addresses.map(({ host, port }) => `${host} ${port}`));
  if (size >= expected || addresses.some(({ kind }) => kind === "dns")) return [];
  return [["bootstrap_expect", `is ${expected}, which exceeds the ${size} addresses of {peers}`]];
}

/** Lists the keys that are valid by themselves, but do not fit the others. */
function combinationProblems(config: z.output<typeof configSchema>): KeyProblem[] {
  const foreign = config.architectures.find((name) => name !== HOST_ARCHITECTURE);
  const isExec = config.driver === "exec";
  const notWithExec = "cannot be enforced by the driver exec";
  const checks: readonly (readonly [isWrong: boolean, ...KeyProblem])[] = [
    [
      isExec && config.exec_driver === "",
      "driver",
      "is exec, which needs {exec_driver}, the executable's path",
    ],
    [config.bucket_url !== "" && !config.bucket_key_file, "bucket_url", "needs {bucket_key_file}"],
    [
      config.accelerator === "kvm" && foreign !== undefined,
      "accelerator",
      `is kvm, but this host can only emulate ${foreign ?? ""}, which {architectures} names`,
    ],
    [isExec && config.accelerator !== "auto", "accelerator", notWithExec],
    [isExec && config.guest_proxy !== "", "guest_proxy", notWithExec],
    [isExec && config.guest_subnet !== DEFAULT_GUEST_SUBNET, "guest_subnet", notWithExec],
    [isExec && config.guest_network === "internet", "guest_network", notWithExec],
    [isExec && config.guest_network_deny.length > 0, "guest_network_deny", notWithExec],
  ];
  return [
    ...checks.filter(([isWrong]) => isWrong).map(([, key, text]) => [key, text] as const),
    ...formationProblems(config),
  ];
}

/** Writes a key as the user has given it: as a flag, a variable, or a key of the file. */
export function spellKey(key: string, source: Source | undefined): string {
  if (source === "environment") return environmentName(key);
  return source === "flag" ? `--${key.replaceAll("_", "-")}` : key;
}

/**
 * @param input.file the configuration file, if there is one
 * @throws AppError config_invalid with every problem in meta.problems
 */
export function loadConfig(input: {
  flags: Readonly<Record<string, unknown>>;
  environment: Readonly<Record<string, string | undefined>>;
  hostname: string;
  host?: HostSize;
  defaultDataDir?: string;
  file?: { path: string; text: string };
}): LoadedConfig {
  const { file } = input;
  const fromFile = file === undefined ? {} : parseFile(file.text, file.path);
  const inFile = (key: string) => `${file?.path ?? ""}${findLine(key, file?.text ?? "")}`;
  const problems = Object.keys(fromFile)
    .filter((key) => !KEYS.includes(key))
    .map((key) => `${inFile(key)}: unknown key ${key}${suggestion(key)}`)
    .concat(mistypedVariables(input.environment));
  const defaults: Record<string, unknown> = {
    concurrent_builds: input.host && findConcurrentJobs(input.host, LIMITS.concurrentBuilds),
    concurrent_boots: input.host && findConcurrentJobs(input.host, LIMITS.concurrentBoots),
    vm_workers: input.host && findConcurrency(input.host.cores).vmWorkers,
    node_id: input.hostname,
    data_dir: input.defaultDataDir,
  };
  const values: Record<string, unknown> = {};
  const sources: Record<string, Source> = {};
  for (const key of KEYS) {
    // Files of variables with CRLF leave a carriage return at the end of each value.
    const variable = input.environment[environmentName(key)]?.trim();
    const found: [unknown, Source] =
      input.flags[key] !== undefined
        ? [input.flags[key], "flag"]
        : variable !== undefined
          ? [variable, "environment"]
          : fromFile[key] !== undefined
            ? [fromFile[key], "file"]
            : [defaults[key], "default"];
    values[key] = found[0];
    sources[key] = found[1];
  }
  const parsed = configSchema.safeParse(values);
  const origin = (key: string): string =>
    sources[key] === "file" ? `${inFile(key)}: ${key}` : spellKey(key, sources[key]);
  for (const issue of parsed.error?.issues ?? []) {
    const key = String(issue.path[0]);
    const separator = sources[key] === "flag" ? " " : " = ";
    const value = formatValue(key, values[key]);
    problems.push(`${origin(key)}${separator}${value}: ${toFieldProblem(issue).detail}`);
  }
  for (const [key, text] of parsed.data === undefined ? [] : combinationProblems(parsed.data)) {
    // A key that is missing would be given in the same way as the one that needs it.
    const spell = (_all: string, other: string): string =>
      spellKey(other, sources[other] === "default" ? sources[key] : sources[other]);
    problems.push(`${origin(key)} ${text.replaceAll(/\{(\w+)\}/g, spell)}`);
  }
  if (problems.length > 0 || parsed.data === undefined) {
    throw new AppError("config_invalid", problems.join("\n"), { meta: { problems } });
  }
  const job_deadline_ms = durationMs(parsed.data.job_deadline) || NO_DEADLINE_MS;
  const kvm_trial_timeout_ms = durationMs(parsed.data.kvm_trial_timeout);
  const artifact_grace_ms = durationMs(parsed.data.artifact_grace);
  const orphan_grace_ms = durationMs(parsed.data.orphan_grace);
  const resnapshot_interval_ms = durationMs(parsed.data.resnapshot_interval);
  const retention_unused_ttl_ms = durationMs(parsed.data.retention_unused_ttl);
  const retention_grace_ms = durationMs(parsed.data.retention_grace);
  const build_cache_bytes = parseSizeBytes(parsed.data.build_cache_size) ?? 0;
  const storage_limits = parseThresholds(parsed.data.storage_thresholds);
  // QEMU runs in other working directories, where a relative path would point elsewhere.
  const data_dir = resolve(parsed.data.data_dir);
  const isChosen = sources["guest_dir"] !== "default";
  const guest_dir = isChosen ? resolve(parsed.data.guest_dir) : defaultGuestDir(data_dir);
  return {
    config: {
      ...parsed.data,
      data_dir,
      guest_dir,
      job_deadline_ms,
      kvm_trial_timeout_ms,
      artifact_grace_ms,
      orphan_grace_ms,
      on_demand_repair_after_ms: durationMs(parsed.data.on_demand_repair_after),
      durable_repair_after_ms: durationMs(parsed.data.durable_repair_after),
      remove_absent_after_ms: durationMs(parsed.data.remove_absent_after),
      bucket_grace_ms: durationMs(parsed.data.bucket_grace),
      resnapshot_interval_ms,
      retention_unused_ttl_ms,
      retention_grace_ms,
      storage_limits,
      build_cache_bytes,
      chunk_cache_bytes: parseSizeBytes(parsed.data.chunk_cache_size) ?? 0,
    },
    sources,
  };
}

export const listenText = ({ host, port }: Config["listen"]): string =>
  `${host.includes(":") ? `[${host}]` : host}:${port}`;

/** Prints one line per key: its value in TOML syntax, and its source. */
export function describeConfig({ config, sources }: LoadedConfig): string {
  const listen = listenText(config.listen);
  const values: Readonly<Record<string, unknown>> = { ...config, listen };
  return Object.entries(sources)
    .map(([key, source]) => `${key} = ${formatValue(key, values[key])}  # ${source}\n`)
    .join("");
}

/** Generates the example file: every key with its default, commented out. */
export function exampleConfig(): string {
  const lines = ["# /etc/templatecenter/config.toml: every key with its default.", ""];
  const defaults = configSchema.omit({ node_id: true }).parse({});
  for (const [key, schema] of Object.entries(configSchema.shape)) {
    const value = key === "listen" ? "127.0.0.1:7330" : (defaults as Record<string, unknown>)[key];
    lines.push(`# ${schema.description ?? ""}`);
    lines.push(`# ${key} = ${JSON.stringify(value ?? "my-host")}`, "");
  }
  return lines.join("\n");
}
