/** Entries of the setting `registry_mirrors`. */

export interface RegistryMirror {
  /** The registry whose images the mirror has, as references name it. */
  readonly registry: string;
  readonly scheme: "auto" | "https" | "http";
  readonly host: string;
  /** Comes before each repository, as in the proxy projects of Harbor. Blank or ends in a slash. */
  readonly prefix: string;
}

const HOST = String.raw`(?:[a-z0-9](?:[a-z0-9.-]*[a-z0-9])?|\[[0-9a-f:.]+\])(?::\d{1,5})?`;
const PATH = String.raw`(?:/[a-z0-9][a-z0-9._-]*)*`;
const MIRROR = new RegExp(String.raw`^(?:(${HOST})\s*=\s*)?(?:(https?)://)?(${HOST})(${PATH})/?$`);
const DOCKER_HUB = /^(?:index|registry-1)\.docker\.io$/;

/**
 * Parses `[REGISTRY=]URL`. Without a registry the mirror is of Docker Hub, as in docker.
 * @throws Error that does not quote the text, which may have a password
 */
export function parseRegistryMirror(text: string): RegistryMirror {
  const [, registry = "docker.io", scheme, host, path = ""] =
    MIRROR.exec(text.trim().toLowerCase()) ?? [];
  if (host === undefined || !URL.canParse(`http://${host}`)) {
    throw new Error(
      "a mirror must be [REGISTRY=]URL without a login, such as quay.io=https://cache.example/quay",
    );
  }
  return {
    registry: DOCKER_HUB.test(registry) ? "docker.io" : registry,
    scheme: scheme === "http" || scheme === "https" ? scheme : "auto",
    host,
    // The configuration of containerd has the API's path in the URL.
    prefix: `${path}/`.replace(/^\/(?:v2\/)?/, ""),
  };
}
