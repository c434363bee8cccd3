/** Tries a caller's login at a registry, from where this node would pull. */
import { AppError, type ImageSource, type TemplateService } from "../../../domain/index.ts";
import { findReach } from "../records/project-reach.ts";
import type { Records } from "../records/records.ts";

export const createLoginCheck =
  ({ checkLogin }: ImageSource, records: Records): TemplateService["checkLogin"] =>
  async (
    { registry, registry_username: username, registry_password: password, pull_rules: rules },
    { caller },
    signal,
  ) => {
    if (checkLogin === undefined)
      throw new AppError("registry_unavailable", "this node uses no registries");
    const reach = findReach(records, { project: caller?.project });
    await checkLogin(registry, { credentials: { username, password }, reach, rules, signal });
  };
