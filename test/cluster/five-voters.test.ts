/** Five daemons build a template, survive a partition, and let a member leave. */
import { describe } from "vitest";
import { testLifecycle } from "./lifecycle-suite.ts";

describe("a cluster", () => testLifecycle(5));
