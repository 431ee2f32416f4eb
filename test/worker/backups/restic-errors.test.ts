import test from 'ava'
import { resticError } from '../../../src/worker/backups/restic-errors.js'

const errorOf = (stderr: string, command = 'backup', status = 1) =>
  resticError({ command, status, stderr, url: '/mnt/b', cacheDir: '/var/lib/shoal/backup-cache' })

test('a missing repository is distinguished from one that cannot be reached, although restic asks the same question', (t) => {
  const asked = (why: string): string =>
    `Fatal: unable to open config file: ${why}\nIs there a repository at the following location?\n/mnt/b\n`
  t.is(errorOf(asked('stat /mnt/b/config: no such file or directory')).code, 'noRepository')
  t.is(errorOf(asked('Stat: The specified key does not exist.')).code, 'noRepository')
  t.is(errorOf(asked('Stat: Access Denied.')).code, 'targetDenied')
  t.is(
    errorOf(asked('Stat: Get "http://10.0.0.1/b/?location=": dial tcp 10.0.0.1:80: connect: connection refused'))
      .message,
    'cannot reach /mnt/b: dial tcp 10.0.0.1:80: connect: connection refused',
  )
})

test('a full disk is attributed to the target or to the node', (t) => {
  const retry = 'Save(<data/1>) returned error, retrying after 552ms: write /mnt/b/data/1: no space left on device'
  t.is(errorOf(retry).code, 'targetFull')
  t.is(errorOf('Fatal: write /var/lib/shoal/backup-cache/pack-1: no space left on device').code, 'diskFull')
  t.is(errorOf('ignoring error for /_data/f: no space left on device', 'restore').code, 'diskFull')
})

test('the JSON errors of later versions give the same results', (t) => {
  const json = (message: string): string => JSON.stringify({ message_type: 'exit_error', code: 12, message })
  t.is(errorOf(json('Fatal: wrong password or no key found')).code, 'wrongKey')
  const locked = json(
    'unable to create lock in backend: repository is already locked by PID 7 on w2 by root (UID 0, GID 0)\nlock was created at',
  )
  t.regex(errorOf(locked).message, /^\/mnt\/b is locked by PID 7 on w2: .*--remove-locks"$/)
})

test('a file name in an error stays one line of text', (t) => {
  const { code, message } = errorOf('error: open /_data/\u001b[2Jx: input/output error\nWarning: failed', 'backup', 3)
  t.is(code, 'filesUnreadable')
  t.is(message, 'some files could not be read: error: open /_data/\\x1b[2Jx: input/output error')
})

test('status 3 of a forget means that the target has refused, not that files were unreadable', (t) => {
  const { code, message } = errorOf('unable to remove snapshot/1a2b from the repository', 'forget', 3)
  t.is(code, 'notRemoved')
  t.regex(message, /^\/mnt\/b refuses to delete snapshots \(unable to remove.*object lock$/)
})

test('a failed restore names its cause, not the number of errors', (t) => {
  const restoring = (line: string) => errorOf(`${line}\nFatal: There were 1 errors\n`, 'restore')
  t.is(
    restoring('ignoring error for /_data/a: ciphertext verification failed').message,
    '/mnt/b has damaged or missing data (/_data/a: ciphertext verification failed): try an earlier backup, and run "shoal backup repair"',
  )
  for (const line of [
    'Fatal: packs from index missing in repo',
    'Fatal: pack size does not match calculated size from index',
    'Load(<data/4b04>, 20, 0) returned error, retrying after 1s: ReadFull: EOF',
    'Load(<data/4b04>, 20, 0) failed: file is too short',
    'ignoring error for /: id ec2a62b9 not found in repository',
    'Load(<data/4b04>, 20, 0) returned error, retrying after 1s: open /mnt/config/data/4b: no such file or directory',
    'Load(<data/4b04>, 20, 0) returned error, retrying after 1s: The specified key does not exist.',
  ])
    t.is(restoring(line).code, 'repositoryDamaged', line)
  t.is(
    restoring('ignoring error for /_data/a: input/output error').message,
    'restic restore failed on /mnt/b: /_data/a: input/output error',
  )
})
