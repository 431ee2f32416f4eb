import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'

/** Runs purge.sh with its paths below a directory that has these files, and returns the files that are left. */
function purge(files: readonly string[]): string[] {
  const root = mkdtempSync(join(tmpdir(), 'shoal-purge-'))
  const sh = (script: string): string =>
    execFileSync('sh', ['-ec', script], { cwd: root, encoding: 'utf8', stdio: 'pipe' })
  try {
    sh(`mkdir -p var/lib/shoal/volumes/.retired; ${files.map((file) => `install -D /dev/null ${file}`).join(';')}`)
    sh(readFileSync('packaging/purge.sh', 'utf8').replace(/(?<=[ =])\/(?=var\/|etc\/|run\/|usr\/)/g, `${root}/`))
    return sh('find . -type f -o -name shoal | sort').split('\n').filter(Boolean)
  } finally {
    rmSync(root, { recursive: true })
  }
}

test('a purge keeps the volumes, and leaves nothing if there are none', (t) => {
  const others = ['etc/shoal/daemon.json', 'var/lib/shoal/format', 'var/lib/shoal/swarm/key']
  t.deepEqual(purge(others), [])
  for (const file of ['db/_data/rows', '.retired/1/volume.img'])
    t.deepEqual(purge([...others, `var/lib/shoal/volumes/${file}`]), [
      './var/lib/shoal',
      './var/lib/shoal/format',
      `./var/lib/shoal/volumes/${file}`,
    ])
})
