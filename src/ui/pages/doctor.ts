/** The findings of `doctor`, the worst first. */
import type { Finding } from "../../domain/index.ts";
import { pageHead, prose, statusMark } from "../frame/bits.ts";
import { table } from "../fragments/tables.ts";
import { count } from "../frame/format.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { status } from "../frame/status.ts";

const STATES = { fail: "FAILED", warn: "WARN", ok: "OK" } as const;
const ORDER = Object.keys(STATES);

export const worstFirst = (findings: readonly Finding[]): Finding[] =>
  [...findings].sort((a, b) => ORDER.indexOf(a.result) - ORDER.indexOf(b.result));

export const findingStatus = ({ result }: Pick<Finding, "result">) => status(STATES[result]);

const row = (finding: Finding): Html =>
  html`<tr>
    <td>${statusMark(findingStatus(finding))}</td>
    <th scope="row">${finding.check}</th>
    <td class="wide">
      ${prose(finding.detail)}
      ${finding.fix === undefined ? nothing : html`<p class="sub">Fix: ${prose(finding.fix)}</p>`}
    </td>
  </tr>`;

export function doctorPage(nodeId: string, findings: readonly Finding[]): Html {
  const having = (result: Finding["result"]) =>
    findings.filter((finding) => finding.result === result).length;
  const summary = `${count(having("fail"), "failure")}, ${count(having("warn"), "warning")}`;
  return html`${pageHead({
    title: "Doctor",
    lead: `${count(findings.length, "check")} of ${nodeId} and its cluster: ${summary}.`,
    actions: html`<a class="btn" href="/ui/doctor">Check again</a>`,
  })}
  ${table("Findings", ["Result", "Check", "Finding"], findings.map(row))}`;
}
