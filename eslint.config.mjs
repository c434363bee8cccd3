import tseslint from "typescript-eslint";

/** Calls that make behaviour depend on the outside; they come in through ports. */
const impure = [
  { object: "Date", property: "now", message: "take a Clock" },
  { object: "performance", property: "now", message: "take a Clock" },
  { object: "Math", property: "random", message: "take a Random" },
];

const NO_CLONES =
  "clone no Response or Request: Node.js 20.19 cancels the original's body when it collects the clone";
/** The parts of Hono that clone requests or responses. */
const cloningImports = [
  ...["cache", "etag", "method-override", "pretty-json"].map((name) => ({ name: `hono/${name}` })),
  { name: "hono/request", importNames: ["cloneRawRequest"] },
  // Routes of this package clone a request to find out whether it has a body.
  { name: "@hono/zod-openapi", importNames: ["createRoute"] },
].map((path) => ({ ...path, message: NO_CLONES }));

export default tseslint.config(
  {
    ignores: ["dist", "node_modules", "coverage", "src/ui/assets"],
  },
  ...tseslint.configs.strictTypeChecked,
  {
    languageOptions: { parserOptions: { projectService: true } },
    rules: {
      "@typescript-eslint/restrict-template-expressions": ["error", { allowNumber: true }],
      "@typescript-eslint/no-confusing-void-expression": "off",
      "@typescript-eslint/no-unnecessary-condition": "off",
      "@typescript-eslint/require-await": "off",
      // A port hands out an opaque node; its adapter knows its own class again.
      "@typescript-eslint/no-unsafe-class-instance-assignment": "off",
      "@typescript-eslint/no-unused-vars": ["error", { ignoreRestSiblings: true }],
      "no-restricted-syntax": [
        "error",
        {
          selector: "ObjectExpression > SpreadElement > ObjectExpression",
          message: "write the properties out: a spread literal escapes the excess property check",
        },
        {
          // Zod's schemas have a method of the same name.
          selector:
            "CallExpression[arguments.length=0][callee.property.name='clone'][callee.object.name!='schema']",
          message: NO_CLONES,
        },
        {
          selector:
            "CallExpression[callee.property.name='any'] CallExpression[callee.object.name='AbortSignal'][callee.property.name='timeout']",
          message: "use withTimeLimit: Node.js 20 collects this signal, which then never aborts",
        },
      ],
      "no-restricted-imports": ["error", { paths: cloningImports }],
      "max-len": [
        "error",
        {
          code: 100,
          ignoreUrls: true,
          ignoreStrings: true,
          ignoreTemplateLiterals: true,
          ignoreRegExpLiterals: true,
        },
      ],
    },
  },
  // Scripts run as they are, before anything is compiled.
  { files: ["**/*.mjs", "vitest.config.ts"], ...tseslint.configs.disableTypeChecked },
  {
    files: ["src/**"],
    ignores: ["src/daemon/host/effects/**"],
    rules: {
      "no-restricted-properties": ["error", ...impure],
      "no-console": "error",
    },
  },
  {
    files: ["test/**"],
    rules: {
      "@typescript-eslint/no-non-null-assertion": "off",
      "@typescript-eslint/no-unsafe-assignment": "off",
      "@typescript-eslint/no-unsafe-member-access": "off",
      "@typescript-eslint/no-unsafe-argument": "off",
    },
  },
);
