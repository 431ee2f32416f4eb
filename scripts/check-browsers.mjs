// Rejects functions that the dashboard's browsers lack, in the modules that its page imports from other packages. Those are
// compiled with the library of Node.js, and esbuild lowers only syntax.
import { spawnSync } from 'node:child_process'
import { bundleDashboard } from './bundle-dashboard.mjs'

const bundled = new Set(await bundleDashboard())
const tsc = ['node_modules/typescript/bin/tsc', '--pretty', 'false', '-p', 'src/dashboard/page/tsconfig.browsers.json']
const { stdout, stderr, status } = spawnSync(process.execPath, tsc, { encoding: 'utf8' })
// The compiler also reads the modules from which the page takes only types. No browser runs those.
const isTypesOnly = (error) => /^src\/.*\.ts\(/.test(error) && !bundled.has(error.split('(')[0])
const errors = stdout.split(/\n(?! )/).filter((error) => error !== '' && !isTypesOnly(error))
for (const error of errors) console.error(error)
process.stderr.write(stderr)
process.exit(errors.length > 0 || (status !== 0 && stdout === '') ? 1 : 0)
