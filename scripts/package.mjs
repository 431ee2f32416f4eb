// npm run package [-- --arch arm64]: what is installed on hosts, all of it from one staged tree (packaging/README.md).
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { deb } from './package/deb.mjs'
import { npmPackage } from './package/npm.mjs'
import { DEBIAN_ARCHITECTURES, stage } from './package/stage.mjs'
import { tarball } from './package/tarball.mjs'

const { values } = parseArgs({
  options: {
    arch: { type: 'string', default: process.arch },
    level: { type: 'string', default: '6' },
    node: { type: 'string' },
  },
})
const arch = { amd64: 'x64' }[values.arch] ?? values.arch
const architecture = DEBIAN_ARCHITECTURES[arch]
if (!architecture) {
  console.error(`--arch ${values.arch}: packages are made for ${Object.keys(DEBIAN_ARCHITECTURES).join(' and ')}`)
  process.exit(1)
}
const level = Number(values.level)
if (!/^\d$/.test(values.level)) {
  console.error(`--level ${values.level}: specify an xz compression level, 0 to 9`)
  process.exit(1)
}
if (values.node && !existsSync(join(values.node, 'bin/node'))) {
  console.error(`--node ${values.node}: specify the directory of an unpacked release of Node.js, with bin/node in it`)
  process.exit(1)
}
const { version } = JSON.parse(readFileSync('package.json', 'utf8'))
const out = 'build/package'
mkdirSync(out, { recursive: true })
execFileSync('make', ['-s', '-C', 'native', '-j2', `ARCH=${architecture}`, 'all'], { stdio: 'inherit' })
const tree = await stage({ arch, out: `${out}/tree-${arch}`, release: values.node })
const options = { tree, arch, version, out, level }
const files = [deb(options), tarball(options), npmPackage(options)]
for (const file of files) console.log(`${(statSync(file).size / 1e6).toFixed(1).padStart(6)} MB  ${file}`)
