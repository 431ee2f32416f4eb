// The Debian package: the staged tree and the maintainer scripts (packaging/debian).
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { chmodSync, cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { FORMAT, ROLLBACK_MIN } from '../../build/src/daemon/data-root-format.js'
import { toDebianVersion } from '../version.mjs'
import { libraryPackages } from './libraries.mjs'
import { DEBIAN_ARCHITECTURES } from './runtime.mjs'

// No Recommends: apt would have to fetch them, and the package installs on hosts without a network.
const control = ({ version, architecture, kib, libraries }) => `Package: shoal
Version: ${version}
Architecture: ${architecture}
Maintainer: ${process.env.DEBFULLNAME ?? 'Shoal maintainers'} <${process.env.DEBEMAIL ?? 'root@localhost'}>
Installed-Size: ${kib}
Section: admin
Priority: optional
Depends: ${['init-system-helpers (>= 1.54~)', ...libraries, 'passwd'].join(', ')}
Suggests: apparmor, btrfs-progs, docker-cli, git, haproxy (>= 2.6), lego, restic
Shoal-Data-Format: ${FORMAT}
Shoal-Rollback-Min: ${toDebianVersion(ROLLBACK_MIN)}
Description: containers on one host and on a cluster of hosts, with Docker's commands
 Shoal makes Linux hosts into one cluster that runs containers. Its daemon
 speaks the Docker Engine API, so that the docker command, Compose and client
 libraries drive it; its own command is shoal. It brings its own Node.js and
 needs no containerd, runc, iptables or nft.
`

/**
 * The default compression is xz, because dpkg of Debian 11 reads no zstd.
 * @param {{ tree: string, arch: 'x64' | 'arm64', version: string, out: string, level: number, compression?: string }} options
 */
export function deb({ tree, arch, version: semanticVersion, out, level, compression = 'xz' }) {
  const version = toDebianVersion(semanticVersion)
  const architecture = DEBIAN_ARCHITECTURES[arch]
  const root = join(out, `deb-${arch}`)
  rmSync(root, { recursive: true, force: true })
  execFileSync('cp', ['-al', tree, root]) // 120 MB: links are enough, since nothing here is changed
  cpSync('packaging/lintian-overrides', join(root, 'usr/share/lintian/overrides/shoal'))
  const sums = md5sums(root)
  const dir = join(root, 'DEBIAN')
  mkdirSync(dir)
  const kib = execFileSync('du', ['-sk', '--apparent-size', tree], { encoding: 'utf8' }).split('\t')[0]
  writeFileSync(join(dir, 'control'), control({ version, architecture, kib, libraries: libraryPackages(tree) }))
  writeFileSync(
    join(dir, 'conffiles'),
    filesOf(tree)
      .filter(isConffile)
      .map((f) => `/${f}\n`)
      .join(''),
  )
  writeFileSync(join(dir, 'md5sums'), sums)
  for (const script of readdirSync('packaging/debian')) {
    cpSync(join('packaging/debian', script), join(dir, script))
    chmodSync(join(dir, script), 0o755)
  }
  // At purge time the programs are already removed, so the script must be self-contained.
  writeFileSync(join(dir, 'postrm'), readFileSync('packaging/purge.sh', 'utf8').replace(/^#!.*\n/, ''), { flag: 'a' })
  const file = join(out, `shoal_${version}_${architecture}.deb`)
  const args = ['--root-owner-group', `-Z${compression}`, `-z${level}`, '--build', root, file]
  execFileSync('dpkg-deb', args, { stdio: ['ignore', 'ignore', 'inherit'] })
  rmSync(root, { recursive: true })
  return file
}

const filesOf = (tree) =>
  readdirSync(tree, { recursive: true, withFileTypes: true })
    .filter((e) => e.isFile())
    .map((e) => relative(tree, join(e.parentPath, e.name)))
    .sort()

const isConffile = (file) => file.startsWith('etc/')
const md5 = (file) => createHash('md5').update(readFileSync(file)).digest('hex')

const md5sums = (tree) =>
  filesOf(tree)
    .filter((f) => !isConffile(f))
    .map((f) => `${md5(join(tree, f))}  ${f}\n`)
    .join('')
