// The built pages lie in one flat folder, which the crate embeds and serves below /assets/.
import { defineConfig } from "vite";

export default defineConfig({
  base: "/assets/",
  build: { outDir: "../pages", emptyOutDir: true, assetsDir: "", license: { fileName: "licenses.txt" } },
});
