import js from "@eslint/js";
import globals from "globals";

const MARKUP = "Users' text must stay text. Build elements with ui/dom.js.";

export default [
  js.configs.recommended,
  {
    languageOptions: { globals: globals["shared-node-browser"] },
    rules: {
      eqeqeq: "error",
      "no-eval": "error",
      "no-shadow": "error",
      "no-var": "error",
      "prefer-const": "error",
      "no-restricted-properties": [
        "error",
        ...["innerHTML", "outerHTML", "insertAdjacentHTML"].map((property) => ({ property, message: MARKUP })),
      ],
    },
  },
  { files: ["assets/**"], ignores: ["assets/js/core/**"], languageOptions: { globals: globals.browser } },
  { files: ["tests/**"], languageOptions: { globals: globals.node } },
  {
    files: ["assets/js/core/**"],
    rules: { "no-restricted-imports": ["error", { patterns: [{ group: ["../*"], message: "core/ is pure." }] }] },
  },
];
