// Bundles the dashboard's page into build/dashboard.
import { mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'

const SOURCE = 'src/dashboard/page'
const OUTPUT = 'build/dashboard'

/** Returns the files that it is made of. */
export async function bundleDashboard() {
  const esbuild = await import('esbuild')
  const { metafile, outputFiles } = await esbuild.build({
    entryPoints: ['index.html', 'icon.svg', 'main.tsx', 'styles/main.css'].map((file) => join(SOURCE, file)),
    entryNames: '[name]',
    chunkNames: '[name]-[hash]',
    loader: { '.html': 'copy', '.svg': 'copy' },
    outdir: OUTPUT,
    bundle: true,
    // The terminal and the charts are loaded when they are first shown.
    splitting: true,
    format: 'esm',
    target: ['chrome123', 'firefox121', 'safari17.5'],
    minify: true,
    legalComments: 'none',
    metafile: true,
    write: false,
    logLevel: 'error',
  })
  // Files are replaced one by one, since a running server may be reading them.
  mkdirSync(OUTPUT, { recursive: true })
  const temporary = `${OUTPUT}.${process.pid}.tmp`
  for (const { path, contents } of outputFiles) {
    writeFileSync(temporary, contents)
    renameSync(temporary, path)
  }
  const names = new Set(outputFiles.map(({ path }) => basename(path)))
  for (const name of readdirSync(OUTPUT)) if (!names.has(name)) rmSync(join(OUTPUT, name), { recursive: true })
  return Object.keys(metafile.inputs)
}
