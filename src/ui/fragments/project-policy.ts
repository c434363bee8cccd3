/** A project's network rules and rate ceilings. */
import {
  formatLimits,
  formatNetworkRules,
  toCeilings,
  type ProjectPolicy,
} from "../../domain/index.ts";
import { html, type Html } from "../frame/html.ts";
import { facts } from "../frame/bits.ts";

export const policyCard = (policy: ProjectPolicy): Html =>
  html`<section class="card">
    <h2>Policy of each guest</h2>
    ${facts([
      ["Network rules", formatNetworkRules(policy.network ?? {}) || "none"],
      ["Ceilings", formatLimits(toCeilings(policy)) || "none"],
    ])}
  </section>`;
