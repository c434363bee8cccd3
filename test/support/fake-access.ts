/** Access tokens and the audit trail in the fake service of the route tests. */
import {
  AppError,
  type AccessTokenService,
  type AccessTokenView,
  type AuditEntry,
  type AuditService,
  type CallContext,
  type Project,
  type ProjectService,
  type UsageService,
  addCounters,
  sumAmounts,
} from "../../src/domain/index.ts";

const AT = "2026-01-02T03:04:05.000Z";

export const anAccessToken = (over: Partial<AccessTokenView> = {}): AccessTokenView => ({
  token_id: "0a1b2c3d4e5f",
  name: "ci",
  role: "use",
  templates: ["web", "python-*"],
  created_at: AT,
  created_by: "socket",
  expires_at: "2099-01-01T00:00:00.000Z",
  state: "active",
  ...over,
});

export const anAuditEntry = (over: Partial<AuditEntry> = {}): AuditEntry => ({
  node_id: "node-a",
  sequence: 7,
  at: AT,
  actor: "token:ci",
  action: "POST /v1/sandboxes",
  subject: "sb-1",
  result: "ok",
  request_id: "r-1",
  details: { from: "10.0.0.9", status: 201 },
  ...over,
});

export const fakeAudit: AuditService = {
  async search({ node }) {
    if (node === "none") throw new AppError("node_not_found", "node none is not a member");
    return {
      items: [anAuditEntry(), anAuditEntry({ sequence: 6, result: "forbidden" })],
      next_token: "node-a=6",
      read_to: "node-a=7",
      unanswered: [{ node_id: "node-b", reason: "node-b cannot be reached" }],
    };
  },
  verify: async () => ({
    intact: false,
    nodes: [
      { node_id: "node-a", intact: true, rows: 7, head: "ab", witnessed: 2 },
      {
        node_id: "node-c",
        intact: false,
        sequence: 3,
        reason: "the row was changed",
        witnessed: 0,
      },
    ],
    unanswered: [],
  }),
};

export const fakeAccessTokens = (
  enter: (name: string, argument: unknown, context?: CallContext) => void,
): AccessTokenService => ({
  list: () => ({
    items: [anAccessToken(), anAccessToken({ token_id: "00", name: "old", state: "revoked" })],
    required: true,
  }),
  lookUp: (text) => [anAccessToken()].find(({ name, token_id }) => [name, token_id].includes(text)),
  async create(request, context) {
    enter("createAccessToken", request, context);
    const { role, name = "token-1", templates } = request;
    return { ...anAccessToken({ role, name, templates }), token: "tct_secret", note: "first" };
  },
  async revoke(id, context) {
    enter("revokeAccessToken", id, context);
  },
  async reset(context) {
    enter("resetAccessTokens", undefined, context);
  },
});

const aProject = (name: string): Project => ({ name, created_at: AT, created_by: "socket" });

export const fakeProjects = (
  enter: (name: string, argument: unknown, context?: CallContext) => void,
): ProjectService => ({
  list: () => [aProject("acme")],
  get: aProject,
  async suspend(name, request, context) {
    enter("suspendProject", { name, ...request }, context);
    return {
      project: { ...aProject(name), suspended: { at: AT, by: context.actor } },
      confirmed: true,
      nodes: [],
    };
  },
  async resume(name, request, context) {
    enter("resumeProject", { name, ...request }, context);
    return { project: aProject(name), confirmed: true, nodes: [] };
  },
  listOwned: async () => [],
  readSuspension: async (name) => ({ project: aProject(name), confirmed: true, nodes: [] }),
  async create(request, context) {
    enter("createProject", request, context);
    return { ...aProject(request.name), ...request };
  },
  async delete(name, context) {
    enter("deleteProject", name, context);
  },
  async change(name, request, context) {
    enter("changeProject", { name, ...request }, context);
    return { ...aProject(name), ...request };
  },
});

export const fakeUsage: UsageService = {
  quota: async (project) => ({
    project,
    limits: { max_sandboxes: 5 },
    used: sumAmounts([{ sandboxes: 2 }]),
    disk: {
      sandboxes: 0,
      snapshots: 0,
      volumes: 0,
      templates: 0,
      checkpoints: 0,
      uploads: 0,
      builds: 0,
    },
    unanswered: [],
  }),
  report: async ({ project = "acme", period = "total" }) => ({
    since: AT,
    until: AT,
    period,
    items: [{ project, period_start: AT, ...addCounters({ sandbox_seconds: 90 }, {}) }],
    unanswered: [],
  }),
};
