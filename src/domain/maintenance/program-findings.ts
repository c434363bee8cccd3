/** The findings of `doctor` about the programs that contain this node's guests. */
import type { Finding } from "./finding.ts";

export interface InstalledProgram {
  readonly path: string;
  readonly version: string | undefined;
  /** Name and version of the distribution's package. */
  readonly package: string | undefined;
}

export interface InstalledQemu {
  readonly qemu: InstalledProgram;
  /** Undefined if QEMU loads no such library. */
  readonly libslirp: InstalledProgram | undefined;
}

export interface OutdatedGuest {
  readonly id: string;
  /** Names of programs and libraries. */
  readonly replaced: readonly string[];
}

/** Among `replaced` for a QEMU that makes its own sockets, whatever the network rules say. */
export const WEAK_CONFINEMENT = "a weaker confinement of QEMU";

/** A command pauses all its sandboxes before the first resumes, so it names only this many. */
const MAX_NAMED_GUESTS = 10;

const describeProgram = ({ path, version = "unknown version", package: from }: InstalledProgram) =>
  `${version} (${from === undefined ? "" : `package ${from}, `}${path})`;

/** No version is a warning, because distributions add fixes to old versions. */
export function versionFindings(installed: readonly InstalledQemu[]): Finding[] {
  const libraries = installed.map(({ libslirp }) =>
    libslirp ? describeProgram(libslirp) : "unknown version: QEMU does not load it as a library",
  );
  return [
    ...installed.map(({ qemu }): Finding => ({
      check: "QEMU",
      result: "ok",
      detail: describeProgram(qemu),
    })),
    ...[...new Set(libraries)].map((detail): Finding => ({
      check: "libslirp",
      result: "ok",
      detail,
    })),
  ];
}

export function outdatedGuestsFinding(
  guests: readonly OutdatedGuest[],
  isApiOpen: boolean,
): Finding {
  const check = "programs";
  if (guests.length === 0)
    return { check, result: "ok", detail: "no sandbox runs a replaced program" };
  const programs = [...new Set(guests.flatMap(({ replaced }) => replaced))].sort().join(", ");
  const ids = guests
    .map(({ id }) => id)
    .sort()
    .slice(0, MAX_NAMED_GUESTS)
    .join(" ");
  const subject =
    guests.length === 1 ? "1 sandbox still runs" : `${guests.length} sandboxes still run`;
  const more = guests.length > MAX_NAMED_GUESTS ? "; doctor then names the next sandboxes" : "";
  const reachesApi =
    isApiOpen && guests.some(({ replaced }) => replaced.includes(WEAK_CONFINEMENT));
  const danger = reachesApi
    ? "; a guest that takes over such a QEMU controls the node, because the API needs no token"
    : "";
  const meanwhile = reachesApi ? "; until then, set api_token_file or create a token" : "";
  return {
    check,
    result: "warn",
    detail: `${subject} what an update has replaced: ${programs}${danger}`,
    fix:
      `run \`templatecenter pause ${ids}\` and \`templatecenter resume ${ids}\`, which keeps ` +
      `the memory and ends open connections${more}${meanwhile}; see docs/operate/host-updates.md`,
  };
}
