// npm run release -- --key KEY --site URL --out DIR [--arch ARCH]... [--node FILE]... [--package FILE]...
// Adds this version, or the given packages, to a signed static site (packaging/README.md, "Releases").
import { spawnSync } from 'node:child_process'
import { readdirSync, rmSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { fail, parseOptions } from './options.mjs'
import { findOutdated } from './release/outdated.mjs'
import { openSigner } from './release/signer.mjs'
import { artifactsOf, checksumsOf, publish } from './release/site.mjs'
import { buildVersion } from './version.mjs'

const top = join(dirname(fileURLToPath(import.meta.url)), '..')

const values = parseOptions({
  key: { type: 'string' },
  site: { type: 'string' },
  out: { type: 'string', default: join(top, 'build/release') },
  arch: { type: 'string', multiple: true },
  node: { type: 'string', multiple: true },
  'fail-on-outdated': { type: 'boolean' },
  package: { type: 'string', multiple: true },
})
if (!values.key) fail('--key is required: the fingerprint of a GnuPG signing key, or a file with the secret key')
if (!values.site) fail('--site is required: the URL at which the directory will be served')
for (const option of ['arch', 'node'])
  if (values[option] && values.package)
    fail(`--${option} and --package conflict: packages that are given are not built`)
if (values.node && values.node.length !== (values.arch?.length ?? 1))
  fail('--node: specify one for each --arch, in the same order')
for (const [program, name] of Object.entries({ gpg: 'gnupg', 'apt-ftparchive': 'apt-utils', 'dpkg-deb': 'dpkg' }))
  if (spawnSync(program, ['--version']).error) fail(`${program} is not installed: apt install ${name}`)

function parseSite(text) {
  const url = URL.canParse(text) ? new URL(text) : null
  if (!url || !['https:', 'http:', 'file:'].includes(url.protocol) || /[?#]/.test(text))
    fail(`--site ${text}: specify an https, http or file URL without a query or fragment`)
  if (url.username || url.password) fail('--site: the URL is published, so it must not contain credentials')
  return url.href.replace(/\/+$/, '')
}

/** Builds the packages of the version in package.json, and returns their paths. */
function buildPackages(out) {
  const { sourceVersion: version, commit } = buildVersion(top)
  const architectures = (values.arch ?? [process.arch]).map((arch) => ({ x64: 'amd64' })[arch] ?? arch)
  for (const architecture of architectures)
    if (checksumsOf(out, version).has(`shoal_${version}_${architecture}.deb`))
      fail(`${version} for ${architecture} is already released in ${out}: raise the version in package.json`)
  if (commit.endsWith('-dirty')) console.error(`warning: the checkout has uncommitted changes; the commit is ${commit}`)
  const dir = join(top, 'build/package/release')
  rmSync(dir, { recursive: true, force: true })
  for (const [i, architecture] of architectures.entries()) {
    const args = ['scripts/package.mjs', '--arch', architecture, '--version', version, '--out', dir]
    if (values.node) args.push('--node', resolve(values.node[i]))
    // It has printed its own error.
    if (spawnSync(process.execPath, args, { cwd: top, stdio: 'inherit' }).status !== 0) process.exit(1)
  }
  // The command's package is the same for all architectures, so an earlier run may have released it.
  const cli = `shoal-cli-${version}.tgz`
  if (checksumsOf(out, version).has(cli)) rmSync(join(dir, cli))
  return readdirSync(dir)
    .filter((name) => name.startsWith('shoal'))
    .map((name) => join(dir, name))
}

/** Prints what is outdated in the packages. Returns whether all was checked and is up to date. */
function reportOutdated(artifacts) {
  const sboms = artifacts.filter(({ name }) => name.endsWith('.cdx.json'))
  if (sboms.length === 0) console.log('no Debian package has an SBOM, so no versions were checked')
  let isCurrent = sboms.length > 0
  for (const { name, content } of sboms) {
    const { current, warnings } = findOutdated(JSON.parse(content))
    console.log(`${name}: ${current} components are up to date`)
    for (const warning of warnings) console.error(`warning: ${warning}`)
    isCurrent &&= warnings.length === 0
  }
  return isCurrent
}

try {
  const out = resolve(values.out)
  const site = parseSite(values.site)
  const signer = openSigner(values.key)
  const artifacts = (values.package ?? buildPackages(out)).flatMap((file) => artifactsOf(file))
  if (!reportOutdated(artifacts) && values['fail-on-outdated'])
    fail('nothing was released: components are outdated, or were not checked')
  const versions = publish({ out, site, signer, artifacts })
  console.log(`${out} has ${versions.join(', ')}, signed by ${signer.fingerprint}\nServe it at ${site}`)
} catch (e) {
  fail(e.message)
}
