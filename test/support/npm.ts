/**
 * Keeps the host's extra certificates for npm alone. Node.js reads `NODE_EXTRA_CA_CERTS` at each
 * start, which takes three times as long as the rest of it for a system's bundle, and a run starts
 * hundreds of processes that only talk to servers of the tests.
 */
const NAME = "NODE_EXTRA_CA_CERTS";
const KEPT = "TEST_NPM_CA_CERTS";

/** Call it before the workers start. */
export function hideExtraCertificates(): void {
  const path = process.env[NAME];
  if (path === undefined) return;
  process.env[KEPT] = path;
  Reflect.deleteProperty(process.env, NAME);
}

/** The environment in which npm reaches its registry. */
export function npmEnvironment(): NodeJS.ProcessEnv {
  const path = process.env[KEPT];
  return path === undefined ? process.env : { ...process.env, [NAME]: path };
}
