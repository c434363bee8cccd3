/** What `import … from "templatecenter"` gives. */
export { Client } from "./client.ts";
export { AppError } from "./error.ts";
export type * from "./types.ts";
export type { BodyOf, QueryOf, RequestOf, ResponseOf, Route } from "../api/route-types.ts";
export type * as Api from "../api/schema.ts";
