/** One request and its response, in any version of HTTP: rules, secrets and the log's entry. */
import type { Readable } from "node:stream";
import {
  AppError,
  type Clock,
  HTTP_PORTS,
  type HttpOrigin,
  type HttpRule,
  type LoggedRequest,
  type OpenedSecret,
  type ProxyPolicy,
  SECRET_REFERENCE,
  errorText,
  isAppError,
  isOfDomain,
  listSecretReferences,
  splitHostPort,
  timestampNow,
} from "../../domain/index.ts";
import { type HeaderFields, mapValues } from "./header-fields.ts";
import { applyRules, applySecretRules, isBoundTo, selectRules } from "./http-rules.ts";
import { type FilteredResponse, ResponseFilter } from "./response-filter.ts";

const MAX_LOGGED_LENGTH = 256;

/** A connection whose requests the proxy reads. */
export interface Interception {
  readonly origin: HttpOrigin;
  readonly clock: Clock;
  readonly readPolicy: () => Promise<ProxyPolicy>;
  readonly log: (request: LoggedRequest) => void;
  /** Counts a stream until the returned function is called. Undefined at the guest's limit. */
  readonly reserve: () => (() => void) | undefined;
}

export class ProxyExchange {
  readonly #connection: Interception;
  readonly #target: string;
  readonly #entry: LoggedRequest;
  readonly #filter: ResponseFilter;

  constructor(connection: Interception, method: string, target: string) {
    this.#connection = connection;
    this.#target = target;
    this.#filter = new ResponseFilter(connection.clock, method.toUpperCase());
    const { host, port, scheme } = connection.origin;
    this.#entry = {
      time: timestampNow(connection.clock),
      scheme,
      host: port === HTTP_PORTS[scheme] ? host : `${host}:${port}`,
      method,
      path: target.split("?", 1)[0] ?? "",
      status: 0,
      sent_bytes: 0,
      received_bytes: 0,
      secrets: [],
    };
  }

  /** @returns the headers for the server @throws AppError forbidden */
  async admit(headers: HeaderFields): Promise<HeaderFields> {
    const { origin, readPolicy } = this.#connection;
    const { method } = this.#entry;
    const policy = await readPolicy();
    const named = [headers[":authority"] ?? [], headers["host"] ?? []]
      .flat()
      .map((authority) => splitHostPort(String(authority)));
    // A server with many customers would give the secret to the customer that Host names.
    if (
      named.length === 0 ||
      named.some(({ host, port = origin.port }) => host !== origin.host || port !== origin.port) ||
      !this.#target.startsWith("/")
    )
      throw new AppError(
        "forbidden",
        `this connection takes only requests for ${this.#entry.host}`,
      );
    if (this.#target.includes("#")) throw new AppError("forbidden", "the path must not contain #");
    const rules = selectRules(policy, origin);
    const rule = applyRules(this.#entry, rules);
    const referenced = rules.flatMap(listSecretReferences);
    const secrets = policy.secrets.filter(
      (secret) =>
        isBoundTo(secret, origin) ||
        (secret.hosts.length === 0 && referenced.includes(secret.name.toLowerCase())),
    );
    // Also in requests without a secret, because a server may show what an earlier request sent.
    const ofHost = policy.secrets.filter(({ hosts }) =>
      hosts.some((host) => isOfDomain(origin.host, splitHostPort(host).host)),
    );
    for (const { value } of new Set([...secrets, ...ofHost])) this.#filter.values.add(value);
    for (const value of rules.flatMap((rule) => rule.hidden_values ?? []))
      this.#filter.values.add(value);
    // The response to TRACE is the request.
    if (origin.scheme === "http" || method.toUpperCase() === "TRACE")
      return this.#filter.prepareRequest(headers);
    const changed = {
      ...this.#replacePlaceholders(headers, secrets),
      ...this.#renderHeaders(rule, secrets),
    };
    applySecretRules(this.#entry, secrets, origin);
    return this.#filter.prepareRequest(changed);
  }

  /** Keeps a further value out of a response that has not begun. */
  hide = (value: string): void => this.#filter.values.add(value);

  maskText = (text: string): string => this.#filter.values.maskText(text);

  maskTrailers = (fields: HeaderFields): HeaderFields => this.#filter.maskHeaders(fields);

  /** @throws Error for a response that the proxy cannot mask */
  beginResponse(status: number, headers: HeaderFields): FilteredResponse {
    const response = this.#filter.filter(status, headers);
    this.#entry.status = response.status;
    response.output.on("data", ({ length }: Buffer) => (this.#entry.received_bytes += length));
    return response;
  }

  countSent<T extends Readable>(body: T): T {
    return body.on("data", ({ length }: Buffer) => (this.#entry.sent_bytes += length));
  }

  /** Describes the proxy's own response. The log keeps the first error, which causes the others. */
  fail(error: unknown) {
    const status = isAppError(error, "forbidden") ? 403 : 502;
    this.#entry.status ||= status;
    this.#entry.error ??= this.maskText(
      errorText(error instanceof AggregateError ? error.errors[0] : error),
    ).slice(0, MAX_LOGGED_LENGTH);
    return {
      status,
      headers: { "content-type": "text/plain" },
      body: `templatecenter: ${this.#entry.error}\n`,
    };
  }

  finish = (): void => {
    const { method, path } = this.#entry;
    const { changes } = this.#filter;
    this.#connection.log({
      ...this.#entry,
      ...(changes.size > 0 && { response_changes: [...changes].sort() }),
      method: method.slice(0, 32),
      path: path.slice(0, MAX_LOGGED_LENGTH),
    });
  };

  #use({ name, value }: OpenedSecret): string {
    if (!this.#entry.secrets.includes(name)) this.#entry.secrets.push(name);
    return value;
  }

  #replacePlaceholders(headers: HeaderFields, secrets: readonly OpenedSecret[]): HeaderFields {
    const replace = (text: string): string => {
      let result = text;
      for (const secret of secrets)
        for (const placeholder of secret.hosts.length === 0 ? [] : secret.placeholders)
          result = result.replaceAll(placeholder, () => this.#use(secret));
      return result;
    };
    return mapValues(headers, (value, name) => {
      if (name.startsWith(":") || name === "host") return value;
      const login = Buffer.from(
        /^basic +([a-z\d+/]+=*)$/i.exec(value)?.[1] ?? "",
        "base64",
      ).toString("latin1");
      const replaced = replace(login);
      if (replaced === login) return replace(value);
      const encoded = Buffer.from(replaced, "latin1").toString("base64");
      this.#filter.values.add(encoded);
      return `Basic ${encoded}`;
    });
  }

  #renderHeaders(rule: HttpRule | undefined, secrets: readonly OpenedSecret[]): HeaderFields {
    const render = (_reference: string, name: string): string => {
      const secret = secrets.find((secret) => secret.name.toLowerCase() === name.toLowerCase());
      if (secret !== undefined) return this.#use(secret);
      throw new AppError("forbidden", `the secret ${name} is deleted, or is not for this host`);
    };
    return Object.fromEntries(
      Object.entries(rule?.headers ?? {}).map(([name, value]) => [
        name.toLowerCase(),
        value.replaceAll(SECRET_REFERENCE, render),
      ]),
    );
  }
}
