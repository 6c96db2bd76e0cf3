// The built pages lie in one flat folder, which the crate embeds and serves below /assets/.
import { defineConfig } from "vite";

export default defineConfig({
  base: "/assets/",
  // Scripts find each other by relative addresses. So for a sub-path the server rewrites only the HTML page.
  experimental: { renderBuiltUrl: (_, { hostType }) => (hostType === "html" ? undefined : { relative: true }) },
  build: {
    outDir: "../pages",
    emptyOutDir: true,
    assetsDir: "",
    license: { fileName: "licenses.txt" },
    // These have light-dark(). Its replacement for older browsers would ignore the user's choice of a theme.
    cssTarget: ["chrome123", "firefox120", "safari17.5"],
  },
});
