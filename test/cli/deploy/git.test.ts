import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { isFullyTracked } from '../../../src/cli/deploy/git.js'
import { isSender } from '../../../src/manager/deploys/projects/absence.js'

test('after git clean, a checkout no longer counts as the sender of its ignored files', (t) => {
  const top = mkdtempSync(join(tmpdir(), 'shoal-git-'))
  t.teardown(() => rmSync(top, { recursive: true }))
  const certs = join(top, 'certs')
  mkdirSync(certs)
  for (const name of ['openssl.cnf', 'key.pem']) writeFileSync(join(certs, name), name)
  writeFileSync(join(top, '.gitignore'), '*.pem')
  const git = (line: string): unknown => execFileSync('git', line.split(' '), { cwd: top, stdio: 'ignore' })
  const isOwn = (wasFullyTracked: boolean): boolean =>
    isSender({ Origin: 'laptop', FullyTrackedPaths: isFullyTracked(certs) ? ['./certs'] : [] }, './certs', {
      origins: ['laptop'],
      isFullyTracked: wasFullyTracked,
    })
  git('init')
  git('add .')
  t.true(isOwn(false))
  git('clean -fdx')
  t.false(isOwn(false))
  t.true(isOwn(true))
})
