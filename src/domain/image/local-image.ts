/** How images on the node's own disk are written, by kind. */
const FORMS = {
  oci: "oci:DIR[:TAG]",
  "oci-archive": "oci-archive:FILE",
  "docker-archive": "docker-archive:FILE",
} as const;

export type LocalImageKind = keyof typeof FORMS;

/** For help texts: `oci:DIR[:TAG], oci-archive:FILE, …`. */
export const LOCAL_IMAGE_FORMS = Object.values(FORMS).join(", ");

/** Splits a local reference into its kind and the rest; undefined for any other image. */
export function splitLocalImage(
  reference: string,
): { readonly kind: LocalImageKind; readonly rest: string } | undefined {
  const kinds = Object.keys(FORMS) as LocalImageKind[];
  const kind = kinds.find((kind) => reference.startsWith(`${kind}:`));
  return kind && { kind, rest: reference.slice(kind.length + 1) };
}

/** The registry that a reference names. Blank for the default one. */
const registryHost = (reference: string): string => {
  const [first = "", ...rest] = reference.split("/");
  return rest.length > 0 && (/[.:]/.test(first) || first === "localhost") ? first : "";
};

/** A build's password is for one registry: that of its first image. */
export const isLoginFor = (firstImage: string, reference: string): boolean =>
  registryHost(reference) === registryHost(firstImage);

type Stages = readonly { readonly image?: string | undefined }[];

/**
 * A stage that is resolved to the cluster's own image makes a later image the first image. The
 * password must not pass to that image's registry.
 */
export function keepsLoginRegistry(written: Stages, resolved: Stages): boolean {
  const findFirst = (stages: Stages) => stages.find(({ image }) => image !== undefined)?.image;
  const first = findFirst(resolved);
  return first === undefined || isLoginFor(findFirst(written) ?? "", first);
}
