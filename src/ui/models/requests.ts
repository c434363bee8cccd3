/** Classifies and filters the logged requests of a sandbox. Pure. */
import type { LoggedRequest } from "../../domain/index.ts";
import { type ListPage, takeListPage } from "./paging.ts";
import { readParameters } from "./parameters.ts";
import { type SortColumns, byNumber, byText, byTime } from "./sorting.ts";

export const OUTCOMES = ["denied", "failed", "answered"] as const;
export type Outcome = (typeof OUTCOMES)[number];

/** Only the proxy sets `error`, so a 403 of the server itself counts as an answer. */
export function findOutcome({ status, error }: LoggedRequest): Outcome {
  if (error === undefined && status !== 0) return "answered";
  return status === 403 ? "denied" : "failed";
}

export const requestUrl = ({ scheme, host, path }: LoggedRequest): string =>
  `${scheme === undefined ? "" : `${scheme}://`}${host}${path}`;

/** Explains the log's `#2` and `KEY#2`. A position means another rule after a change. */
export function describeRulePlace(rule: string): string {
  const [, secret, position] = /^(.*)#(\d+)$/.exec(rule) ?? [];
  if (position === undefined) return `named ${rule}`;
  return `rule ${position} of ${secret ? `the secret ${secret}` : "the sandbox"} at that time`;
}

export interface RequestList extends ListPage<LoggedRequest> {
  /** The only outcome that is shown. */
  readonly outcome: Outcome | undefined;
  /** Of the whole log. */
  readonly counts: Readonly<Record<Outcome, number>>;
}

/** Above every HTTP status, so that requests without an answer come first. */
const FAILURE_RANK = 1_000;

const COLUMNS: SortColumns<LoggedRequest> = {
  Request: byText(requestUrl),
  Result: byNumber((request) =>
    findOutcome(request) === "answered" ? request.status : FAILURE_RANK,
  ),
  Bytes: byNumber((request) => request.sent_bytes + request.received_bytes),
  Sent: byTime((request) => request.time),
};

/** Applies the filter of the address, by default with the newest request first. */
export function listRequests(log: readonly LoggedRequest[], path: string): RequestList {
  const wanted = readParameters(path).get("outcome");
  const outcome = OUTCOMES.find((outcome) => outcome === wanted);
  const counts = { denied: 0, failed: 0, answered: 0 };
  for (const request of log) counts[findOutcome(request)]++;
  const found = log.filter((request) => outcome === undefined || findOutcome(request) === outcome);
  const page = takeListPage(
    found.reverse(),
    path,
    (request) => [
      request.method,
      requestUrl(request),
      String(request.status),
      request.rule_text,
      ...request.secrets,
    ],
    { columns: COLUMNS, own: "-sent" },
  );
  return { ...page, outcome, counts };
}
