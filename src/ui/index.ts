export { createUi } from "./routes/all.ts";
export type { PageApi } from "./routes/context.ts";
