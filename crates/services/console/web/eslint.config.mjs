// The recommended rules of ESLint and typescript-eslint. Users' text must stay text, so nothing may set HTML.
import js from "@eslint/js";
import typescript from "typescript-eslint";

const html = "/^(dangerouslySetInnerHTML|innerHTML|outerHTML|insertAdjacentHTML)$/";

export default [
  js.configs.recommended,
  ...typescript.configs.recommended,
  {
    rules: {
      // Playwright needs the pattern, also for a fixture that uses no other.
      "no-empty-pattern": ["error", { allowObjectPatternsAsParameters: true }],
      "no-restricted-syntax": [
        "error",
        { selector: `:matches(Identifier, JSXIdentifier)[name=${html}]`, message: "Render text, not HTML." },
      ],
    },
  },
];
