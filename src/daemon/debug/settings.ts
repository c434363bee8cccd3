/** The allow-lists for configuration keys and environment variables in a debug bundle. */
import { unescape } from "node:querystring";
import { REDACTED } from "../../domain/index.ts";
import { describeConfig, type LoadedConfig } from "../host/config.ts";
import { redactPatterns } from "./texts.ts";

type Environment = Readonly<Record<string, string | undefined>>;

/** Keys whose values are not secret. Others show only a default, a number or a boolean. */
const PUBLIC_KEYS: ReadonlySet<string> = new Set([
  ...["data_dir", "node_id", "listen", "p2p_listen", "p2p_announce", "swarm_port", "allowed_hosts"],
  ...["driver", "exec_driver", "guest_dir", "guest_network", "guest_cpu", "kvm_trial_timeout"],
  ...[
    "guest_network_allow",
    "guest_network_deny",
    "guest_subnet",
    "registry_mirrors",
    "nested_virtualization",
  ],
  ...["architectures", "no_proxy", "accelerator", "cluster_secret_file", "peers"],
  "allow_weak_isolation",
  ...["log_level", "log_format", "api_token_file", "tls_cert_file", "tls_key_file", "ca_file"],
  ...["envd_path", "insecure_registries", "registry_ca_file", "registry_auth_file"],
  ...[
    "image_registries",
    "image_digests",
    "image_keys",
    "build_cache_size",
    "memory_reserve",
    "keep_guest_caches",
  ],
  ...[
    "job_deadline",
    "artifact_grace",
    "orphan_grace",
    "on_demand_builds",
    "drop_unused_images",
    "on_demand_repair_after",
    "durable_repair_after",
    "storage_thresholds",
  ],
  ...["retention_unused_ttl", "retention_grace", "resnapshot_interval", "node_labels"],
  ...["bucket_url", "bucket_prefix", "bucket_region", "bucket_grace"],
  ...["bucket_credentials_file", "bucket_key_file"],
]);

const secretSettings = ({ config, sources }: LoadedConfig) =>
  Object.entries<unknown>(config).filter(
    ([key, value]) =>
      (sources[key] ?? "default") !== "default" &&
      !PUBLIC_KEYS.has(key) &&
      !["number", "boolean"].includes(typeof value),
  );

/** Prints each key with its source, as `config check` does. */
export function configText(loaded: LoadedConfig): string {
  const redacted = Object.fromEntries(secretSettings(loaded).map(([key]) => [key, REDACTED]));
  const text = describeConfig({ ...loaded, config: { ...loaded.config, ...redacted } });
  // A registry may have been written with its login.
  return text.replaceAll(/"[^"\n]*"/g, (value) => redactPatterns(value));
}

/** Lists the names, never the values, of variables that change what the daemon does. */
export const variableNames = (environment: Environment): string[] =>
  Object.keys(environment)
    .filter((name) => /^(TEMPLATECENTER|OTEL|NODE|DOCKER|REGISTRY|SSL|UV)_|_PROXY$/i.test(name))
    .sort();

/** Lists secrets of the settings, and their parts, in case a message quotes one. */
export function listSecrets(loaded: LoadedConfig | undefined, environment: Environment): string[] {
  const ofKeys = loaded === undefined ? [] : secretSettings(loaded).flatMap(([, value]) => value);
  const ofVariables = Object.entries(environment).flatMap(([name, value = ""]) => {
    if (/_HEADERS$/.test(name)) return value.split(",").map((pair) => pair.replace(/^.*?=/, ""));
    return /(TOKEN|SECRET|PASSWORD|KEY|JOIN)$/i.test(name) ? [value] : [];
  });
  const whole = [...ofKeys, ...ofVariables].filter((secret) => typeof secret === "string");
  const passwords = [...whole, ...Object.values(environment)].flatMap(
    (value = "") => /^(?:\w+:\/\/)?[^:/]*:(.+)@/.exec(value)?.[1] ?? [],
  );
  return [...whole, ...passwords].flatMap((secret) => [secret, unescape(secret)]);
}
