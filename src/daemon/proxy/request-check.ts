/** Says what would become of a request, by the steps that a real one takes. Nothing is sent. */
import {
  type CheckedRequest,
  type Clock,
  HTTP_PORTS,
  type HttpOrigin,
  type RequestCheck,
  type RequestDecision,
  errorText,
  isAppError,
  isDomain,
  splitHostPort,
  withoutUndefined,
} from "../../domain/index.ts";
import type { Dialer } from "./dialer.ts";
import { ProxyExchange } from "./exchange.ts";
import { hasDenials, isHttpPort, isIntercepted } from "./http-rules.ts";
import { OWN_PROXY_USE } from "./known-proxies.ts";
import { toByteString } from "./path-matching.ts";
import type { RoutedPolicy } from "./proxy-client.ts";

export interface CheckDeps {
  readonly clock: Clock;
  readonly dialer: Pick<Dialer, "resolve" | "isProxy">;
}

interface Request {
  readonly origin: HttpOrigin;
  readonly method: string;
  readonly target: string;
}

function readRequest({ method, url }: CheckedRequest): Request {
  const { protocol, hostname, port } = new URL(url);
  const scheme = protocol === "http:" ? "http" : "https";
  const host = splitHostPort(hostname).host.replaceAll(/[[\]]/g, "");
  // `URL` would normalize the path, whose spelling matters here.
  const rest = url.replace(/^\w+:\/\/[^/?#]*\/?/, "").split("#", 1)[0] ?? "";
  return {
    origin: { scheme, host, port: port === "" ? HTTP_PORTS[scheme] : Number(port) },
    method: method.toUpperCase(),
    target: toByteString(`/${rest}`),
  };
}

/** @returns the decision, and the secrets that the request has got */
async function admit(
  clock: Clock,
  policy: RoutedPolicy,
  { origin, method, target }: Request,
  authorization = "",
): Promise<[RequestDecision, readonly string[]]> {
  let result: [RequestDecision, readonly string[]] = [{ allowed: false }, []];
  const exchange = new ProxyExchange(
    {
      origin,
      clock,
      readPolicy: async () => policy,
      reserve: () => undefined,
      log({ rule, rule_text, error: reason, secrets }) {
        const allowed = reason === undefined;
        result = [withoutUndefined({ allowed, rule, rule_text, reason }), secrets];
      },
    },
    method,
    target,
  );
  await exchange
    .admit({ host: `${origin.host}:${origin.port}`, authorization })
    .catch((error: unknown) => exchange.fail(error));
  exchange.finish();
  return result;
}

async function checkRules(
  clock: Clock,
  policy: RoutedPolicy,
  request: Request,
): Promise<RequestCheck> {
  const [plain, inHeaders] = await admit(clock, policy, request);
  if (!plain.allowed) return { ...plain, secrets: [] };
  const secrets = inHeaders.map((name) => ({ name, ...plain }));
  for (const { name, placeholders } of policy.secrets) {
    if (placeholders.length === 0 || inHeaders.includes(name)) continue;
    const [decision, added] = await admit(clock, policy, request, placeholders[0]);
    if (!decision.allowed || added.includes(name)) secrets.push({ name, ...decision });
  }
  const { name: _name, ...decision } = secrets.find(({ allowed }) => allowed) ??
    secrets[0] ?? { name: "", ...plain };
  return { ...decision, secrets };
}

export async function checkRequest(
  { clock, dialer }: CheckDeps,
  policy: RoutedPolicy,
  given: CheckedRequest,
): Promise<RequestCheck> {
  const request = readRequest(given);
  const { origin } = request;
  const { host, port } = origin;
  const { node, redirectedPorts = [] } = policy;
  const isRedirected =
    node.proxy !== undefined || redirectedPorts.some((other) => other === 0 || other === port);
  const isRead = isRedirected && (isHttpPort(policy, port) || port === HTTP_PORTS.https);
  if (isRead && !isDomain(host) && hasDenials(policy) && isHttpPort(policy, port)) {
    const reason = `with rules that deny, a connection to port ${port} must name its host`;
    return { allowed: false, reason, secrets: [] };
  }
  const check =
    isRead && isDomain(host) && isIntercepted(policy, origin)
      ? await checkRules(clock, policy, request)
      : { allowed: true, secrets: [] };
  if (!check.allowed) return check;
  try {
    const server = await dialer.resolve(origin, policy);
    if (!hasDenials(policy) || !(await dialer.isProxy(server, policy))) return check;
    return { allowed: false, reason: OWN_PROXY_USE, secrets: [] };
  } catch (error) {
    const reason = isAppError(error)
      ? error.message
      : `${host} has no address: ${errorText(error)}`;
    return { ...check, allowed: false, reason, secrets: [] };
  }
}
