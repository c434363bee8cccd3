/** Finds out what a server's token and options allow, and tells the agent. */
import {
  type Role,
  formatHttpRule,
  matchesPattern,
  reaches,
  splitLocalImage,
  toSecretVariable,
} from "../../domain/index.ts";
import { type Client, withCallOptions } from "../api/client.ts";
import type { Secret } from "../api/schema.ts";
import { allowsSecret } from "../sandboxes/policy.ts";
import type { McpOptions } from "./options.ts";
import { type ServerIdentity, createIdentity } from "./owners.ts";
import { isWithheld } from "./start-source.ts";

/** A client waits for the instructions before anything else. */
const MAX_WAIT_MS = 10_000;
const MAX_NAMED = 30;

export interface Offer {
  /** Undefined if the daemon has not responded. */
  readonly role?: Role;
  readonly defaultImage: string;
  /** What the user has named, by `--image` or in a token with the role `use`. */
  readonly named: readonly string[];
  /** Templates and converted images that the token may run. */
  readonly ready: readonly string[];
  readonly secrets: readonly Secret[];
}

const shorten = (image: string): string => image.replace(/^docker\.io\/(library\/)?/, "");

const listExact = (patterns: readonly string[]) => patterns.filter((text) => !text.includes("*"));

async function listReady(
  client: Client,
  server: ServerIdentity,
  patterns: readonly string[],
): Promise<string[]> {
  const [templates, images] = await Promise.all([
    client.call("GET /v1/templates", { query: { kind: "template" } }),
    client.call("GET /v1/images", {}).catch(() => ({ items: [] })),
  ]);
  const mayRun = (name: string) => patterns.some((pattern) => matchesPattern(pattern, name));
  const withheld = new Set(
    templates.items.flatMap((template) =>
      isWithheld(server, template) ? template.template_id : [],
    ),
  );
  const usable = templates.items.filter(
    ({ template_id, status }) => status.endsWith("READY") && !withheld.has(template_id),
  );
  const names = [
    // These may be tags.
    ...listExact(patterns),
    ...usable
      .filter(({ purpose, display_name }) => purpose === undefined && display_name !== "")
      .filter(({ template_id, display_name }) => mayRun(template_id) || mayRun(display_name))
      .map(({ display_name }) => display_name),
    ...images.items
      .filter(({ template_id }) => mayRun(template_id) && !withheld.has(template_id))
      .flatMap(({ names }) => names.filter((name) => !splitLocalImage(name)).map(shorten)),
  ];
  return [...new Set(names)];
}

/** Never throws: the tools report what is wrong with the daemon or the token. */
export async function readOffer(given: Client, options: McpOptions): Promise<Offer> {
  const client = withCallOptions(given, { signal: AbortSignal.timeout(MAX_WAIT_MS) });
  const { image, isImageChosen, policy } = options;
  const caller = await client.call("GET /v1/caller").catch(() => undefined);
  if (caller === undefined) return { defaultImage: image, named: [image], ready: [], secrets: [] };
  const role = caller.role as Role;
  const patterns = role === "use" ? (caller.templates ?? []) : ["*"];
  const [ready, secrets] = await Promise.all([
    listReady(client, createIdentity(options.name), patterns).catch((): string[] => []),
    client.call("GET /v1/secrets").catch(() => ({ items: [] })),
  ]);
  // The role use cannot convert the usual default.
  const keepsImage = isImageChosen || role !== "use" || ready.includes(image);
  return {
    role,
    defaultImage: keepsImage ? image : (ready[0] ?? image),
    named: [image, ...listExact(patterns)],
    ready,
    secrets: secrets.items.filter(
      ({ name, project, hosts }) =>
        project === caller.project && hosts.length > 0 && allowsSecret(policy, name),
    ),
  };
}

/** Converting an image and taking a snapshot need the same role. */
export const mayWrite = ({ role }: Offer): boolean => role === undefined || reaches(role, "write");

function formatList(items: readonly string[]): string {
  const more = items.length > MAX_NAMED ? [`and ${items.length - MAX_NAMED} more`] : [];
  return [...items.slice(0, MAX_NAMED), ...more].join(", ");
}

export function describeImages(offer: Offer): string {
  const ready = formatList(offer.ready);
  if (offer.role === "read") return "This server's token cannot start sandboxes.";
  if (mayWrite(offer))
    return `Other OCI images work too.${ready && ` These start without a download: ${ready}.`}`;
  return `This server's token cannot download images, and may start: ${ready || "nothing"}.`;
}

function describeSecret({ name, hosts, rules = [] }: Secret): string {
  const limits = rules.length > 0 ? `; rules: ${rules.map(formatHttpRule).join(", ")}` : "";
  return `${name} (for ${hosts.join(" and ")}${limits})`;
}

function describeSecrets({ secrets }: Offer, { policy }: McpOptions): string {
  const variables = (policy.secrets ?? []).map(toSecretVariable).join(", ");
  if (variables === "") return "Secrets are not available.";
  if (secrets.length === 0) return "";
  const list = formatList(secrets.map(describeSecret));
  return [
    `Each sandbox has these secrets, and can get no others: ${list}. Their variables are ${variables}.`,
    "A variable holds a placeholder, which becomes the real value in the headers of HTTPS requests to the secret's hosts, also as the password in a URL for git.",
  ].join(" ");
}

export function formatInstructions(offer: Offer, options: McpOptions): string {
  const { folders, keep, policy } = options;
  const shared = folders.map(({ path, read_only }) => (read_only ? `${path} (read-only)` : path));
  const first = folders.find(({ is_file }) => is_file !== true);
  return [
    "These tools run commands in Linux micro-VMs. Begin with create_sandbox.",
    `The default image is ${offer.defaultImage}. ${describeImages(offer)}`,
    `Commands start in the image's working directory${first ? `, or in ${first.path} if it has none` : ""}. Relative paths start there too.`,
    shared.length > 0 &&
      `The user's own files are at ${shared.join(", ")}. Changes there reach the user at once. Forks and snapshots do not copy these files: all sandboxes share them.`,
    describeSecrets(offer, options),
    policy.allowOut &&
      `Sandboxes, and downloads of other images, can reach only ${formatList(policy.allowOut)}.`,
    policy.rules &&
      `The first of these rules that matches an HTTP request decides: ${policy.rules.map(formatHttpRule).join("; ")}.`,
    keep ? "" : "Sandboxes are deleted when this server ends, unless they were created with keep.",
  ]
    .filter(Boolean)
    .join("\n");
}
