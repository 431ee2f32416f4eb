// COPY --chown=NAME: the names of the image that is built on, which may be untrusted.
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { findOwner } from '../../src/build/owner.js'

const withEtc = async <T>(fill: (etc: string) => void, fn: (root: string) => Promise<T>): Promise<T> => {
  const root = mkdtempSync(join(tmpdir(), 'owner-'))
  try {
    mkdirSync(join(root, 'etc'))
    fill(join(root, 'etc'))
    return await fn(root)
  } finally {
    rmSync(root, { recursive: true })
  }
}

test('names come from the account files of the tree', async (t) => {
  const owner = await withEtc(
    (etc) => {
      writeFileSync(join(etc, 'accounts'), 'root:x:0:0::/:\nweb:x:33:34::/:\n')
      symlinkSync('/etc/accounts', join(etc, 'passwd'))
      writeFileSync(join(etc, 'group'), 'root:x:0:\nstaff:x:50:\n')
    },
    (root) => findOwner(root, 'web:staff'),
  )
  t.deepEqual(owner, { uid: 33, gid: 50 })
})

test('a pipe or a device in the place of an account file is none: nothing waits for it', async (t) => {
  const missing = { message: /open \/etc\/passwd: no such file or directory/ }
  await withEtc(
    (etc) => void execFileSync('mkfifo', [join(etc, 'passwd')]),
    (root) => t.throwsAsync(findOwner(root, 'web'), missing),
  )
  await withEtc(
    (etc) => symlinkSync('/etc', join(etc, 'passwd')),
    (root) => t.throwsAsync(findOwner(root, 'web'), missing),
  )
})
