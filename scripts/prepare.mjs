// npm runs this for `npm install` of a git address, in a clone of its own that it then packs: dist/ is what gets installed, built
// here. In a checkout there is nothing to do: npm run setup builds, and the commands run from build/.
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'

const cache = process.env.npm_config_cache
const isClone = cache && process.cwd().startsWith(`${cache}/`)
if (!isClone && !process.argv.includes('--force')) process.exit(0)

// npm hands --global on to the installation of what the clone is built with, and then writes both to one place.
if (process.env.npm_config_global === 'true') {
  console.error(
    'npm cannot build a git address with --global. In two steps it can: npm install --global "./$(npm pack ADDRESS)"',
  )
  process.exit(1)
}

const missing = readFileSync('scripts/packages.txt', 'utf8')
  .split('\n')
  .map((line) => line.split(/\s+/))
  .filter(([file, , use]) => use === 'build' && !existsSync(file))
  .map(([, name]) => name)
if (missing.length > 0) {
  console.error(
    `Shoal is built when it is installed from git, which needs: ${missing.join(' ')} (apt-get install ${missing.join(' ')})`,
  )
  process.exit(1)
}

// The build has a folder, packages and npm settings of its own: npm may still be unpacking this clone's.
const work = mkdtempSync(join(tmpdir(), 'shoal-build-'))
try {
  cpSync('.', work, {
    recursive: true,
    filter: (f) => !['node_modules', 'build', 'dist'].includes(basename(f)) || f.includes('/'),
  })
  const env = Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !/^npm_(?!config_(cache|registry|proxy|https_proxy|noproxy)$)/i.test(name),
    ),
  )
  const run = (program, args) => execFileSync(program, args, { cwd: work, env, stdio: 'inherit' })
  run('npm', ['ci', '--include=dev', '--ignore-scripts', '--no-audit', '--no-fund'])
  run(process.execPath, ['scripts/build.mjs'])
  run(process.execPath, ['scripts/package/dist.mjs'])
  rmSync('dist', { recursive: true, force: true })
  cpSync(join(work, 'dist'), 'dist', { recursive: true, verbatimSymlinks: true })
} finally {
  rmSync(work, { recursive: true, force: true })
}
