/** Parses what package managers write about a package: dpkg, apk, pip and npm. */
import type { InstalledPackage, PackageKind } from "../../domain/core.ts";

const FIELD_CHARACTERS = 256;

/** Makes a package of untrusted fields, or nothing if it has no name or version. */
export function toPackage(
  kind: PackageKind,
  name: unknown,
  version: unknown,
  architecture: unknown = "",
): InstalledPackage[] {
  const [a, b, c] = [name, version, architecture].map((field) =>
    typeof field === "string" ? field.replaceAll(/\p{Cc}/gu, "").trim() : "",
  ) as [string, string, string];
  const isLong = Math.max(a.length, b.length, c.length) > FIELD_CHARACTERS;
  return a === "" || b === "" || isLong ? [] : [{ kind, name: a, version: b, architecture: c }];
}

/** Adds the source package, by which distributions file their advisories. */
export const withSource = (
  packages: readonly InstalledPackage[],
  name: string | undefined,
  version?: string,
): InstalledPackage[] =>
  packages.map((installedPackage) => {
    const [source] = toPackage(
      installedPackage.kind,
      name ?? installedPackage.name,
      version ?? installedPackage.version,
    );
    return source === undefined
      ? installedPackage
      : { ...installedPackage, source: { name: source.name, version: source.version } };
  });

/** Finds the first field of that name. Lines that continue another field begin with a blank. */
const field = (name: string) => {
  const line = new RegExp(`^${name}:[ \\t]*(.*)$`, "im");
  return (paragraph: string): string | undefined => line.exec(paragraph)?.[1];
};
const nameIn = field("Name");
const versionIn = field("Version");
const packageIn = field("Package");
const sourceIn = field("Source");
const statusIn = field("Status");
const architectureIn = field("Architecture");

/** Reads `var/lib/dpkg/status`, or a file of `status.d`, whose packages have no status. */
export const parseDpkg = (text: string): InstalledPackage[] =>
  text.split("\n\n").flatMap((paragraph) => {
    const isInstalled = (statusIn(paragraph) ?? " installed").endsWith(" installed");
    const [name, version] = [packageIn(paragraph), versionIn(paragraph)];
    if (!isInstalled) return [];
    // `Source: NAME (VERSION)` leaves out what equals the package's own.
    const [, source, sourceVersion] =
      /^([^\s(]+)(?: \(([^)]+)\))?/.exec(sourceIn(paragraph) ?? "") ?? [];
    return withSource(
      toPackage("deb", name, version, architectureIn(paragraph)),
      source,
      sourceVersion,
    );
  });

/** Reads apk's `installed`, whose fields have names of one letter. */
export const parseApk = (text: string): InstalledPackage[] => {
  const found: InstalledPackage[] = [];
  let fields: Record<string, string> = {};
  for (const line of [...text.split("\n"), ""]) {
    if (line === "") {
      found.push(
        ...withSource(toPackage("apk", fields["P"], fields["V"], fields["A"]), fields["o"]),
      );
      fields = {};
    } else if (/^[PVAo]:/.test(line)) fields[line.charAt(0)] = line.slice(2);
  }
  return found;
};

/** Reads `METADATA` or `PKG-INFO`. Its first paragraph has the fields. */
export function parsePython(text: string): InstalledPackage[] {
  const [fields = ""] = text.split(/\r?\n\r?\n/, 1);
  const name = nameIn(fields)
    ?.trim()
    .toLowerCase()
    .replaceAll(/[-_.]+/g, "-");
  return toPackage("pypi", name, versionIn(fields));
}

/** Reads a `package.json`. @throws SyntaxError */
export function parseNpm(text: string): InstalledPackage[] {
  const value = JSON.parse(text.replace(/^\uFEFF/, "")) as {
    name?: unknown;
    version?: unknown;
  } | null;
  return toPackage("npm", value?.name, value?.version);
}

/** Reads `os-release`: `debian-12`. */
export function parseDistribution(text: string): string {
  const value = (name: string) =>
    new RegExp(`^${name}=["']?([A-Za-z0-9._-]{1,64})["']?\\s*$`, "m").exec(text)?.[1];
  const id = value("ID");
  const version = value("VERSION_ID");
  return id === undefined ? "" : version === undefined ? id : `${id}-${version}`;
}
