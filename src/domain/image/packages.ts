/**
 * The packages in a root filesystem: as they are stored, and as an SPDX 2.3 document. Without
 * schemas, because build threads use it.
 */
export const PACKAGE_KINDS = ["deb", "apk", "rpm", "npm", "pypi", "golang"] as const;
export type PackageKind = (typeof PACKAGE_KINDS)[number];

export interface InstalledPackage {
  readonly kind: PackageKind;
  readonly name: string;
  readonly version: string;
  /** Blank if it does not depend on one. */
  readonly architecture: string;
  /** The source package of a distribution's package. */
  readonly source?: { readonly name: string; readonly version: string };
}

export interface PackageList {
  /** `ID-VERSION` of the distribution, such as `debian-12`; blank if the image has none. */
  readonly distribution: string;
  /** Sorted by kind, name and version, each one once. */
  readonly packages: readonly InstalledPackage[];
  /** Names of the files that could not be read. Empty when the list is complete. */
  readonly unread: readonly string[];
}

const DISTRIBUTED: ReadonlySet<PackageKind> = new Set(["deb", "apk", "rpm"]);

const escape = (text: string): string => encodeURIComponent(text).replaceAll("%3A", ":");

/** The package URL, by which scanners of vulnerabilities find it. */
export function packageUrl(
  { kind, name, version, architecture }: InstalledPackage,
  distribution: string,
): string {
  const path = name.split("/").map(escape).join("/");
  const [, epoch, rest] = (kind === "rpm" && /^(\d+):(.*)$/.exec(version)) || ["", "", version];
  if (!DISTRIBUTED.has(kind)) return `pkg:${kind}/${path}@${escape(rest)}`;
  const [vendor = ""] = distribution.split("-");
  const qualifiers = [
    ...(architecture === "" ? [] : [`arch=${escape(architecture)}`]),
    ...(distribution === "" ? [] : [`distro=${escape(distribution)}`]),
    ...(epoch === "" ? [] : [`epoch=${epoch}`]),
  ].join("&");
  const namespace = vendor === "" ? "" : `${escape(vendor)}/`;
  return `pkg:${kind}/${namespace}${path}@${escape(rest)}${qualifiers === "" ? "" : `?${qualifiers}`}`;
}

/** The artifact whose packages are listed. */
export interface ListedArtifact {
  readonly artifact_id: string;
  readonly digest: string;
  readonly source_image_ref: string;
  readonly source_image_digest: string;
  readonly created_at: string;
}

const UNKNOWN = "NOASSERTION";
const ROOT = "SPDXRef-rootfs";
/** trivy recognises the system by the start of this id. */
const SYSTEM = "SPDXRef-OperatingSystem-1";

/** The names under which scanners know a system, where they differ from `ID` in os-release. */
const SYSTEM_NAMES: ReadonlyMap<string, string> = new Map([
  ["rhel", "redhat"],
  ["almalinux", "alma"],
  ["amzn", "amazon"],
  ["ol", "oracle"],
  ["mariner", "cbl-mariner"],
]);

const packageId = (index: number): string => `SPDXRef-Package-${index + 1}`;

function describeSystem(distribution: string) {
  const [, id = distribution, version = ""] = /^(.+?)-(\d.*)$/.exec(distribution) ?? [];
  return {
    SPDXID: SYSTEM,
    name: SYSTEM_NAMES.get(id) ?? id,
    versionInfo: version,
    primaryPackagePurpose: "OPERATING-SYSTEM",
  };
}

/** Describes the packages as an SPDX 2.3 document, which is the same at every call. */
export function spdxDocument(list: PackageList, artifact: ListedArtifact) {
  const { artifact_id: id, digest, source_image_ref: image } = artifact;
  const common = {
    downloadLocation: UNKNOWN,
    filesAnalyzed: false,
    licenseConcluded: UNKNOWN,
    licenseDeclared: UNKNOWN,
    copyrightText: UNKNOWN,
  };
  const packages = list.packages.map((installedPackage, index) => ({
    SPDXID: packageId(index),
    name: installedPackage.name,
    versionInfo: installedPackage.version,
    ...(installedPackage.source && {
      sourceInfo: `built package from: ${installedPackage.source.name} ${installedPackage.source.version}`,
    }),
    ...common,
    externalRefs: [
      {
        referenceCategory: "PACKAGE-MANAGER",
        referenceType: "purl",
        referenceLocator: packageUrl(installedPackage, list.distribution),
      },
    ],
  }));
  const system =
    list.distribution === "" ? [] : [{ ...describeSystem(list.distribution), ...common }];
  const contains = (spdxElementId: string, relatedSpdxElement: string) => ({
    spdxElementId,
    relationshipType: "CONTAINS",
    relatedSpdxElement,
  });
  return {
    spdxVersion: "SPDX-2.3",
    dataLicense: "CC0-1.0",
    SPDXID: "SPDXRef-DOCUMENT",
    name: image || id,
    documentNamespace: `https://spdx.org/spdxdocs/templatecenter-${id}-${digest.slice(7)}`,
    ...(list.unread.length === 0 ? {} : { comment: `Not listed: ${list.unread.join("; ")}` }),
    creationInfo: {
      // SPDX allows no fractions of a second.
      created: artifact.created_at.replace(/\.\d+Z$/, "Z"),
      creators: ["Tool: templatecenter"],
    },
    packages: [
      {
        SPDXID: ROOT,
        name: image || id,
        versionInfo: artifact.source_image_digest || digest,
        ...common,
        primaryPackagePurpose: "CONTAINER",
      },
      ...packages,
      ...system,
    ],
    relationships: [
      {
        spdxElementId: "SPDXRef-DOCUMENT",
        relationshipType: "DESCRIBES",
        relatedSpdxElement: ROOT,
      },
      ...packages.map(({ SPDXID }) => contains(ROOT, SPDXID)),
      ...system.flatMap(() => [
        contains(ROOT, SYSTEM),
        ...list.packages.flatMap(({ kind }, index) =>
          DISTRIBUTED.has(kind) ? [contains(SYSTEM, packageId(index))] : [],
        ),
      ]),
    ],
  };
}
export type SpdxDocument = ReturnType<typeof spdxDocument>;
