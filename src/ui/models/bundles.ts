/** Texts about bundles. Pure. */
import type {
  AppError,
  ArtifactInfo,
  ImportRequest,
  NodeFact,
  SnapshotInfo,
  TemplateInfo,
} from "../../domain/index.ts";
import { formatSize } from "../frame/format.ts";
import { snapshotName } from "./snapshots.ts";
import { status } from "../frame/status.ts";
import { contentBytes, sentence, templateName } from "./templates.ts";
import { adviceFor } from "./advice.ts";

export interface Holder {
  readonly nodeId: string;
  /**
   * Address of the node's own page if a browser can reach it, otherwise this node's page about it.
   */
  readonly href: string;
  readonly isItsOwn: boolean;
}

const LOOPBACK = /^https?:\/\/(localhost|127\.|\[::1\])/;

/** Returns the address of the same page on that node. */
export function holderLink(
  nodeId: string,
  node: Pick<NodeFact, "address"> | undefined,
  path: string,
): Holder {
  const address = node?.address ?? "";
  const isItsOwn = /^https?:\/\//.test(address) && !LOOPBACK.test(address);
  const href = isItsOwn ? `${address.replace(/\/$/, "")}${path}` : `/ui/nodes/${nodeId}`;
  return { nodeId, href, isItsOwn };
}

/** Template or snapshot to export. */
export interface Exported {
  readonly id: string;
  readonly kind: "template" | "snapshot";
  readonly name: string;
  readonly status: string;
  /** Nodes that have all of its files. */
  readonly holders: readonly string[];
  /** Size of the files in the root filesystem. */
  readonly sizeBytes: number;
}

export const exportedTemplate = (
  template: TemplateInfo,
  artifact: ArtifactInfo | undefined,
): Exported => ({
  id: template.template_id,
  kind: "template",
  name: templateName(template),
  status: template.status,
  holders: [...(artifact?.holders ?? [])].sort(),
  sizeBytes: artifact?.data_bytes ?? contentBytes(template),
});

/** A snapshot needs its root filesystem, so it can only be exported where both are. */
export const exportedSnapshot = (snapshot: SnapshotInfo): Exported => ({
  id: snapshot.snapshot_id,
  kind: "snapshot",
  name: snapshotName(snapshot),
  status: snapshot.status,
  holders: snapshot.replicas
    .filter(({ status }) => status === "READY")
    .map(({ node_id }) => node_id)
    .sort(),
  sizeBytes: snapshot.rootfs_size_bytes_at_snapshot,
});

const EXPORTED = new Set(["READY", "PARTIALLY_READY"]);

/** Describes the content of the file, and what prevents the export. */
export function exportPlan(
  { kind, name, status: state, holders, sizeBytes }: Exported,
  here: string,
) {
  const isSnapshot = kind === "snapshot";
  const effects = [
    isSnapshot
      ? "One file: the definition, the root filesystem, and the snapshot of memory and disk."
      : `One file: the definition and the root filesystem (${formatSize(sizeBytes)} of files).`,
    "It is signed with this node's key; another cluster can import it on its status page or by command.",
    "It contains the create request with all environment variables, which may be secrets.",
    ...(isSnapshot
      ? [
          "It also contains the guest's memory with all its secrets. The download begins after the memory was hashed.",
        ]
      : []),
  ];
  const blocked = !EXPORTED.has(state)
    ? `${name} is ${status(state).word.toLowerCase()}: only ready templates and snapshots can be exported.`
    : holders.includes(here)
      ? undefined
      : holders.length === 0
        ? "No node has its files now."
        : `Its files are not on this node, ${here}. A node that has them can export it:`;
  return { effects, blocked };
}

/** Submitted fields of the form. */
export type ImportFields = Readonly<Record<string, string>>;

const splitList = (text: string | undefined): string[] =>
  (text ?? "").split(/[\s,]+/).filter((part) => part !== "");

/** Converts the fields to an import request. Blank fields are left out. */
export function toImportRequest(fields: ImportFields): ImportRequest {
  const id = (fields["template_id"] ?? "").trim();
  const name = (fields["display_name"] ?? "").trim();
  const nodes = splitList(fields["nodes"]);
  const trust = splitList(fields["trust"]);
  return {
    ...(id === "" ? {} : { template_id: id }),
    ...(fields["new_id"] === "on" ? { new_id: true } : {}),
    ...(name === "" ? {} : { display_name: name }),
    ...(nodes.length === 0 ? {} : { distribution_scope: nodes }),
    ...(trust.length === 0 ? {} : { trust }),
  };
}

const TITLES: Readonly<Record<string, string>> = {
  bundle_invalid: "The file is damaged, or not a bundle.",
  bundle_untrusted: "The signer is not trusted.",
  bundle_conflict: "It conflicts with existing data.",
  template_already_exists: "Another template or snapshot has this id.",
};

/** Explains why the bundle was refused, and what to try. */
export const importErrorText = (error: AppError): string =>
  [TITLES[error.code], sentence(error.message), adviceFor(error.code)]
    .filter((part) => part !== undefined && part !== "")
    .join(" ");
