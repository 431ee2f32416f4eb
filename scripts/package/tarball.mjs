// For distributions without a package: the staged tree with install.sh and uninstall.sh.
import { execFileSync } from 'node:child_process'
import { chmodSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'

const MACHINES = { x64: 'x86-64', arm64: 'ARM64' }

/** @param {{ tree: string, arch: 'x64' | 'arm64', version: string, out: string, level: number }} options */
export function tarball({ tree, arch, version, out, level }) {
  const name = `shoal-${version}-linux-${arch}`
  const root = join(out, name)
  rmSync(root, { recursive: true, force: true })
  execFileSync('cp', ['-al', tree, root])
  // Debian's own folder for completions of zsh; others, and /usr/local anywhere, have this one.
  renameSync(join(root, 'usr/share/zsh/vendor-completions'), join(root, 'usr/share/zsh/site-functions'))
  for (const script of ['install.sh', 'uninstall.sh', 'purge.sh']) {
    const text = readFileSync(join('packaging', script), 'utf8').replaceAll('@MACHINE@', MACHINES[arch])
    writeFileSync(join(root, script), text)
    chmodSync(join(root, script), 0o755)
  }
  // Files installed into shared directories, for uninstall.sh.
  const share = join(root, 'usr/share')
  const shared = readdirSync(share, { recursive: true, withFileTypes: true })
    .filter((e) => e.isFile())
    .map((e) => relative(join(root, 'usr'), join(e.parentPath, e.name)))
    .filter((f) => !f.startsWith('share/doc/'))
  writeFileSync(join(root, 'usr/lib/shoal/shared-files'), `${shared.sort().join('\n')}\n`)
  const file = `${root}.tar.gz`
  execFileSync('tar', [
    '--owner=root:0',
    '--group=root:0',
    '--sort=name',
    '-C',
    out,
    `-Igzip -${level || 1}`,
    '-cf',
    file,
    name,
  ])
  rmSync(root, { recursive: true })
  return file
}
