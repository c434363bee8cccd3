/**
 * What `doctor` says about the node's proxies. It contacts only them, the servers in the node's
 * configuration, and a server that the caller names.
 */
import http from "node:http";
import https from "node:https";
import { createSecureContext, rootCertificates, type SecureContext } from "node:tls";
import { errorText, parseRegistryMirror, type Finding, type Log } from "../../domain/index.ts";
import { followCertificates } from "../../system/certificates.ts";
import type { Config } from "../host/config.ts";
import {
  assertUsable,
  describeProxy,
  findGuestProxy,
  findProxy,
  readProxies,
  type NamedProxy,
} from "../../system/outgoing/proxies.ts";
import { createProxyAgent } from "../../system/outgoing/proxy-clients.ts";
import { LOGIN_STATUS, ProxyError, statusError } from "../../system/outgoing/proxy-error.ts";
import { AUTHORITY_ADVICE, AUTHORITY_ERRORS, errorCode } from "../../system/tls-failures.ts";
import { serverTrustPaths } from "../../images/source/search-paths.ts";
import { TrustStore } from "../../images/source/trust.ts";

const STEP_MS = 4_000;
/** No server has this name, so the proxy responds itself, and signs that with its own authority. */
const NOWHERE = "templatecenter.invalid";
const FORBIDDEN = 403;
const check = "proxy";

interface Route {
  readonly proxy: NamedProxy | undefined;
  readonly secureContext: SecureContext | undefined;
}

/** @returns the status of the server's response @throws ProxyError, and errors of the connection */
function requestHead(url: URL, { proxy, secureContext }: Route): Promise<number> {
  const agent = createProxyAgent(proxy, url.protocol, STEP_MS, { secureContext });
  const client = url.protocol === "https:" ? https : http;
  return new Promise<number>((resolve, reject) => {
    const options = { method: "HEAD", agent, signal: AbortSignal.timeout(2 * STEP_MS) };
    const request = client.request(url.origin, options, ({ statusCode = 0, headers }) => {
      // Inside an inspected tunnel, only a header tells the proxy's response from the server's.
      const isOfProxy =
        statusCode === LOGIN_STATUS ||
        url.hostname === NOWHERE ||
        "x-squid-error" in headers ||
        String(headers["proxy-status"]).includes("error=");
      if (proxy !== undefined && isOfProxy) reject(statusError(proxy.url, statusCode, url.host));
      else resolve(statusCode);
    });
    request.on("error", reject).end();
  }).finally(() => agent.destroy());
}

/** Whether the failure is the same for every server. */
const isOfSetting = (error: unknown): boolean =>
  error instanceof ProxyError && ["unreachable", "untrusted", "login"].includes(error.failure);

const fail = (detail: string, fix: string): Finding => ({ check, result: "fail", detail, fix });

function describeFailure(error: unknown, subject: string, { proxy }: Route): Finding {
  if (AUTHORITY_ERRORS.test(errorCode(error)))
    return fail(`${subject} presents a certificate of an unknown authority`, AUTHORITY_ADVICE);
  if (!(error instanceof ProxyError)) {
    const fix = proxy ? "ask the proxy's operator" : "set proxy, or take the host out of no_proxy";
    return fail(`${subject}: ${errorText(error)}`, fix);
  }
  const fix = isOfSetting(error)
    ? `check the setting ${proxy?.setting ?? ""}, and restart the daemon after a change`
    : "ask the proxy's operator, or add the host to no_proxy";
  return fail(error.message, fix);
}

async function checkServer(url: URL, route: Route): Promise<Finding> {
  const way = route.proxy ? `through ${describeProxy(route.proxy.url)}` : "without a proxy";
  return requestHead(url, route).then(
    (status) => ({ check, result: "ok", detail: `${url.origin} responds ${way} (${status})` }),
    (error: unknown) => describeFailure(error, `${url.origin} ${way}`, route),
  );
}

/** @param hasWorked resolves with whether a real server has responded through the proxy */
async function checkProxy(
  proxy: NamedProxy,
  secureContext: SecureContext | undefined,
  hasWorked: Promise<boolean>,
): Promise<Finding> {
  const route = { proxy, secureContext };
  const subject = describeProxy(proxy.url);
  const errors = await Promise.all(
    ["http", "https"].map((scheme) =>
      requestHead(new URL(`${scheme}://${NOWHERE}`), route).catch((error: unknown) => error),
    ),
  );
  const fatal = errors.find(
    (error) => isOfSetting(error) || AUTHORITY_ERRORS.test(errorCode(error)),
  );
  if (fatal !== undefined) return describeFailure(fatal, subject, route);
  const isRefused = errors.some(
    (error) => error instanceof ProxyError && error.proxyStatus === FORBIDDEN,
  );
  const isSilent = errors.every(
    (error) => !(error instanceof ProxyError) || error.failure === "silent",
  );
  if (!(isRefused || isSilent) || (await hasWorked))
    return { check, result: "ok", detail: `${subject} takes requests (setting: ${proxy.setting})` };
  return {
    check,
    result: "warn",
    detail: isRefused
      ? `${subject} refuses this node, or allows only certain hosts`
      : `${subject} takes connections, but has not responded as a proxy`,
    fix: "try a host that you need with `templatecenter doctor --url https://HOST`",
  };
}

const listServers = ({ registry_mirrors, bucket_url, otlp_endpoint, proxy }: Config): URL[] =>
  [
    ...registry_mirrors
      .map(parseRegistryMirror)
      .map(({ scheme, host }) => `${scheme === "http" ? "http" : "https"}://${host}`),
    bucket_url,
    proxy === "" ? "" : otlp_endpoint,
  ].flatMap((url) => (URL.canParse(url) ? new URL(url) : []));

/**
 * Reports nothing on a node without a proxy, unless the caller names a server.
 * @param named an http or https URL, of which only the origin is used
 */
export async function checkProxies(
  { config, log }: { readonly config: Config; readonly log: Log },
  environment: NodeJS.ProcessEnv,
  named: string | undefined,
): Promise<Finding[]> {
  const proxies = readProxies(config, environment);
  const ofGuests = findGuestProxy(config);
  const all = [ofGuests, proxies?.https, proxies?.http].flatMap((proxy) => proxy ?? []);
  if (all.length === 0 && named === undefined) return [];
  try {
    all.forEach(assertUsable);
  } catch (error) {
    return [fail(errorText(error), "correct that variable, and restart the daemon")];
  }
  const store = new TrustStore(serverTrustPaths(environment, config), log);
  const ofDaemon = await store.contextFor("").catch(() => undefined);
  // Guests know nothing of the host's own store.
  const forGuests = createSecureContext({
    ca: [...rootCertificates, ...followCertificates(config.ca_file)()],
  });
  const toRoute = (proxy: NamedProxy | undefined): Route => ({
    proxy,
    secureContext: proxy !== undefined && proxy.url === ofGuests?.url ? forGuests : ofDaemon,
  });
  const requests: { url: URL; route: Route }[] = listServers(config).flatMap((url) => {
    const proxy = findProxy(proxies, url);
    return proxy === undefined ? [] : { url, route: { proxy, secureContext: ofDaemon } };
  });
  if (named !== undefined) {
    const url = new URL(named);
    const own = findProxy(proxies, url);
    const ways = config.guest_proxy === "" ? [own] : [own, ofGuests];
    requests.push(...ways.map((proxy) => ({ url, route: toRoute(proxy) })));
  }
  const servers = Promise.all(requests.map(({ url, route }) => checkServer(url, route)));
  const hasWorked = async ({ url }: NamedProxy) =>
    (await servers).some(
      ({ result }, at) => result === "ok" && requests[at]?.route.proxy?.url === url,
    );
  const distinct = all.filter(
    (proxy, index) => all.findIndex(({ url }) => url === proxy.url) === index,
  );
  const own = distinct.map((proxy) =>
    checkProxy(proxy, toRoute(proxy).secureContext, hasWorked(proxy)),
  );
  return [...(await Promise.all(own)), ...(await servers)];
}
