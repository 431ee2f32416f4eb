// The npm package: the program as it is staged, with the host's Node in place of one of its own, and nothing to be fetched beside it.
import { execFileSync } from 'node:child_process'
import { copyFileSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const DOCUMENTS = ['README.md', 'LICENSE', 'NOTICE', 'THIRD-PARTY-LICENSES']

/** @param {{ tree: string, arch: 'x64' | 'arm64', out: string }} options */
export function npmPackage({ tree, arch, out }) {
  const root = join(out, `npm-${arch}`)
  rmSync(root, { recursive: true, force: true })
  execFileSync('cp', ['-al', join(tree, 'usr/lib/shoal'), root])
  rmSync(join(root, 'runtime'), { recursive: true })
  rmSync(join(root, 'bin/end'))
  const { engines } = JSON.parse(readFileSync('package.json', 'utf8'))
  const staged = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  const own = { ...staged, engines, os: ['linux'], cpu: [arch], libc: ['glibc'] }
  // A new file: the staged one is linked here.
  rmSync(join(root, 'package.json'))
  writeFileSync(
    join(root, 'package.json'),
    `${JSON.stringify({ ...own, bin: { shoal: 'bin/shoal', shoald: 'bin/shoald' }, files: ['bin', 'build', 'certs', 'exercises', ...DOCUMENTS] }, null, 2)}\n`,
  )
  for (const name of DOCUMENTS) copyFileSync(join(tree, 'usr/share/doc/shoal', name), join(root, name))
  return pack(root, join(out, `shoal-${staged.version}-npm-linux-${arch}.tgz`))
}

/** Packs the directory `root` into `file`, and removes it. */
export function pack(root, file) {
  const [packed] = JSON.parse(
    execFileSync('npm', ['pack', '--json', '--ignore-scripts'], { cwd: root, encoding: 'utf8' }),
  )
  renameSync(join(root, packed.filename), file)
  rmSync(root, { recursive: true })
  return file
}
