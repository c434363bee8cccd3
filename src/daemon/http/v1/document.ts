import { z } from "@hono/zod-openapi";
import { API_HEADERS } from "../kit/response.ts";
import { route, type Route } from "../kit/route.ts";

const document = route(
  {
    method: "get",
    path: "/v1/openapi.json",
    role: "open",
    target: "local",
    ownership: "none",
    summary: "This document",
    tag: "operations",
    responses: {
      200: { description: "OpenAPI 3.1", schema: z.looseObject({ openapi: z.string() }) },
    },
  },
  ({ document: text }) => new Response(text(), { headers: { ...API_HEADERS } }),
);

export const documentRoutes: readonly Route[] = [document];
