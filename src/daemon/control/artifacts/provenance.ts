/** Signs where artifacts come from, and checks it for artifacts of other nodes. */
import {
  AppError,
  errorText,
  provenanceBytes,
  provenanceMismatch,
  timestampNow,
  type CreateFromImageRequest,
  type ProvenanceSubject,
  type Provenance,
  type ProvenanceStatus,
  type ResolvedImage,
} from "../../../domain/index.ts";
import { verifySigned, type Members, type Signer } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

/** Facts that the maker of an artifact knows. */
export type Origin = Pick<Provenance, "image_ref" | "image_digest" | "artifact_digest"> &
  Partial<Pick<Provenance, "options" | "packages_digest">>;

/** Describes an artifact that was built from an image, with what else determined its bytes. */
export const describeOrigin = (
  { config, digest, reference }: ResolvedImage,
  { writable_layer_size }: Pick<CreateFromImageRequest, "writable_layer_size">,
  injected: { readonly caFingerprint: string; readonly envdSha256: string },
  made: { readonly digest: string; readonly packages?: { readonly digest: string } | undefined },
): Origin => ({
  image_ref: reference,
  image_digest: digest,
  artifact_digest: made.digest,
  options: {
    platform: `${config.os}/${config.architecture}`,
    writable_layer_size,
    ...(injected.caFingerprint === ""
      ? {}
      : { cube_egress_ca_fingerprint: injected.caFingerprint }),
    ...(injected.envdSha256 === "" ? {} : { envd_binary_sha256: injected.envdSha256 }),
  },
  ...(made.packages === undefined ? {} : { packages_digest: made.packages.digest }),
});

export interface Provenances {
  /** Returns undefined, and logs why, if this node cannot sign now: the artifact is usable. */
  sign(origin: Origin): Promise<Provenance | undefined>;
  /** Classifies the signer of the provenance. Never fails. */
  getStatus(artifact: ProvenanceSubject): Promise<ProvenanceStatus>;
  /**
   * Checks an artifact before its bytes are taken from another node or a bundle.
   * @throws AppError provenance_invalid
   */
  assertValid(artifact: ProvenanceSubject): Promise<void>;
}

export function createProvenances(
  deps: NodeDeps<"nodeId" | "clock" | "log"> & {
    /** Version of this program. */
    readonly version: string;
    readonly signer: () => Promise<Signer>;
    readonly members: Pick<Members, "config">;
    readonly onRefused: () => void;
  },
): Provenances {
  const { clock, log, members, nodeId, signer } = deps;

  const findProblem = async (artifact: ProvenanceSubject): Promise<string | undefined> => {
    const { provenance } = artifact;
    if (provenance === undefined) return undefined;
    const signature = Buffer.from(provenance.signature, "base64");
    const isSigned = await verifySigned(provenance.key, provenanceBytes(provenance), signature);
    return isSigned ? provenanceMismatch(artifact) : "its signature does not match its content";
  };

  const isOurs = async (key: string): Promise<boolean> => {
    const known = Object.values(members.config()?.members ?? {}).map(({ peer_id }) => peer_id);
    if (known.length > 0) return known.includes(key);
    return (await signer().catch(() => undefined))?.key === key;
  };

  return {
    async sign(origin) {
      try {
        const own = await signer();
        const signed = {
          ...origin,
          options: origin.options ?? {},
          builder: `templatecenter ${deps.version}`,
          node_id: nodeId,
          built_at: timestampNow(clock),
          key: own.key,
        };
        const signature = Buffer.from(await own.sign(provenanceBytes(signed))).toString("base64");
        return { ...signed, signature };
      } catch (error) {
        log.warn("an artifact's provenance cannot be signed", { reason: errorText(error) });
        return undefined;
      }
    },
    async getStatus(artifact) {
      const { provenance } = artifact;
      if (provenance === undefined) return "unknown";
      if ((await findProblem(artifact)) !== undefined) return "invalid";
      return (await isOurs(provenance.key)) ? "member" : "foreign";
    },
    async assertValid(artifact) {
      const problem = await findProblem(artifact);
      if (problem === undefined) return;
      deps.onRefused();
      const { artifact_id, provenance } = artifact;
      const fields = { artifact_id, node_id: provenance?.node_id, key: provenance?.key };
      log.error("an artifact was refused for its provenance", { ...fields, reason: problem });
      throw new AppError(
        "provenance_invalid",
        `artifact ${artifact_id} is refused, because its provenance is not genuine: ${problem}. ` +
          "Its record was changed after it was built: create the template again from its image",
        { meta: fields },
      );
    },
  };
}
