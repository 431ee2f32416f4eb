// The owners of the copies of local paths, and the warnings about services that cannot use them.
import { execFileSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import test, { type ExecutionContext } from 'ava'
import type { PathUser } from '../../../src/cli/deploy/local-owners.js'
import { scanSource } from '../../../src/cli/deploy/local-source.js'
import { temporaryDirectory } from '../../runtime/image-kit.js'

const use = (Uid: number, more: Partial<PathUser> = {}): PathUser => ({
  service: `s${Uid}`,
  user: { Uid, Gid: Uid, Groups: [Uid] },
  subpath: '',
  isWriter: true,
  ...more,
})

/** Scans ./data, which the script creates, as the command does on a platform. */
async function scan(t: ExecutionContext, platform: string, script: string, ...users: PathUser[]) {
  const projectDirectory = temporaryDirectory(t)
  execFileSync('sh', ['-ec', `umask 022; ${script}`], { cwd: projectDirectory })
  const real = process.platform
  Object.defineProperty(process, 'platform', { value: platform })
  const source = { path: join(projectDirectory, 'data'), displayPath: './data', users: async () => users }
  const local = await scanSource(source, { projectDirectory }).finally(() =>
    Object.defineProperty(process, 'platform', { value: real }),
  )
  const input = await buffer(local.archive())
  const rows = execFileSync('tar', ['-tv', '--numeric-owner'], { input, encoding: 'utf8' }).trim().split('\n')
  const { uid, gid } = statSync(projectDirectory)
  return {
    owners: rows.map((row) => row.split(/ +/)[1]!.replace(`${uid}/${gid}`, 'local')).join(' '),
    ownersKey: local.ownersKey,
    warnings: (await local.accessWarnings()).join('\n'),
  }
}

test.serial("a Mac's files go to the user of the deepest mount, also if the path is missing", async (t) => {
  const nested = await scan(
    t,
    'darwin',
    'mkdir -p data/db; touch data/a data/db/b',
    use(472),
    use(999, { subpath: 'db' }),
  )
  t.is(nested.owners, '472/472 472/472 999/999 999/999')
  t.regex(nested.warnings, /^s472 runs as user 472 and cannot write to \.\/data\/db,[^\n]*$/)
  t.like(await scan(t, 'darwin', ':', use(472)), { owners: '472/472', warnings: '' })
  t.like(await scan(t, 'darwin', 'mkdir data', use(70, { isWriter: false }), use(472)), { owners: '472/472' })
})

test.serial('the owner of read-only files counts as a change only if the user needs it', async (t) => {
  const reader = use(472, { isWriter: false })
  t.like(await scan(t, 'darwin', 'mkdir data; touch data/key', reader), { ownersKey: '' })
  t.like(await scan(t, 'darwin', 'mkdir data; touch data/key; chmod 600 data/key', reader), {
    ownersKey: '472:472:',
    warnings: '',
  })
})

test.serial('on Linux the owners stay, and a user without access gets a warning', async (t) => {
  const warnings = async (script: string, user: PathUser) => (await scan(t, 'linux', script, user)).warnings
  t.like(await scan(t, 'linux', 'mkdir data', use(472)), { owners: 'local', ownersKey: '' })
  t.regex(
    await warnings('mkdir data', use(472)),
    /cannot write to \.\/data, which has the owner \d+:\d+ and the mode 755/,
  )
  t.regex(await warnings(':', use(472)), /cannot write to \.\/data, which is missing/)
  t.regex(await warnings('mkdir -m 777 data; touch data/db', use(472)), /cannot write to \.\/data\/db,/)
  t.is(await warnings('mkdir -m 777 data; touch data/.DS_Store data/a; chmod 444 data/a', use(472)), '')
  const member = { Uid: 472, Gid: 472, Groups: [472, process.getgid!()] }
  t.is(await warnings('mkdir -m 775 data', use(472, { user: member })), '')
  const reader = use(472, { isWriter: false })
  t.is(await warnings('mkdir data; touch data/key', reader), '')
  t.regex(await warnings('mkdir data; touch data/key; chmod 600 data/key', reader), /cannot read \.\/data\/key,/)
})
