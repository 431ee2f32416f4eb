// The Raft files are those of real daemons (make-raft-files.sh).
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { ShoalError, seededRng } from '../../src/common/index.js'
import { readSecrets } from '../../src/migrate/swarm/index.js'
import { mutate } from '../support/mutate.js'
import { testSeed } from '../support/seed.js'

interface Fixture {
  readonly unlockKey: string
  /** In base64, by ID. */
  readonly values: Readonly<Record<string, string>>
  /** The path of the one file in a directory of `swarm`. */
  file(directory: string): string
  read(unlockKey?: string | null): Promise<Record<string, string | undefined>>
}

const [WAL, SNAPSHOT, KEY] = ['raft/wal-v3-encrypted', 'raft/snap-v3-encrypted', 'certificates']

function fixture(t: ExecutionContext, name: string): Fixture {
  const root = mkdtempSync(join(tmpdir(), 'shoal-raft-files-'))
  t.teardown(() => rmSync(root, { recursive: true }))
  execFileSync('tar', ['--no-same-owner', '-xzf', `test/migrate/raft-${name}.tar.gz`, '-C', root])
  const expected = JSON.parse(readFileSync(join(root, 'expected.json'), 'utf8')) as Pick<
    Fixture,
    'unlockKey' | 'values'
  >
  return {
    ...expected,
    file: (directory) => join(root, directory, readdirSync(join(root, directory))[0]!),
    async read(unlockKey = expected.unlockKey || null) {
      const found = await readSecrets(root, unlockKey, { sleep: async () => {} })
      return Object.fromEntries(Object.keys(expected.values).map((id) => [id, found.get(id)?.toString('base64')]))
    },
  }
}

for (const name of ['20.10', '26.1-autolock'])
  test(`text, binary, templated and replaced secrets are read from the files of dockerd ${name}`, async (t) => {
    const { read, values } = fixture(t, name)
    t.is(Object.keys(values).length, 4)
    t.deepEqual(await read(), values)
  })

test('an unlock key that is missing, malformed or wrong is named, and not repeated', async (t) => {
  const { read } = fixture(t, '26.1-autolock')
  const cases = [
    [null, /is missing/],
    ['hunter2', /does not have the form SWMKEY-1-/],
    [`SWMKEY-1-${'A'.repeat(43)}`, /is wrong; "docker swarm unlock-key" shows it/],
  ] as const
  for (const [key, message] of cases) {
    const error = await t.throwsAsync(read(key), { code: 'badUnlockKey', message })
    t.false(error.message.includes(key ?? 'null'))
  }
})

const DAMAGE: Readonly<Record<string, readonly [string, (data: Buffer) => Buffer, RegExp]>> = {
  'a flipped bit in the log': [WAL, (data) => data.fill(data[3000]! ^ 1, 3000, 3001), /checksum mismatch at byte \d+/],
  'a zeroed sector of the log': [WAL, (data) => data.fill(0, 0, 512), /records are missing/],
  'a truncated log': [WAL, (data) => data.subarray(0, 3001), /ends beyond the file/],
  'a flipped bit in the snapshot': [SNAPSHOT, (data) => data.fill(data[900]! ^ 1, 900, 901), /checksum mismatch/],
  'an empty key file': [KEY, () => Buffer.alloc(0), /no header raft-dek/],
}

for (const [title, [directory, spoil, message]] of Object.entries(DAMAGE))
  test(`${title} is reported with the file's path`, async (t) => {
    const { read, file } = fixture(t, '26.1-autolock')
    writeFileSync(file(directory), spoil(readFileSync(file(directory))))
    const error = await t.throwsAsync(read(), { code: 'damagedRaftFile', message })
    t.true(error.message.startsWith(`${file(directory)} is damaged`))
  })

test('random damage never gives a wrong value', async (t) => {
  const seed = testSeed()
  const rng = seededRng(seed)
  const { read, file, values } = fixture(t, '26.1-autolock')
  for (const directory of [WAL, SNAPSHOT, KEY]) {
    const original = readFileSync(file(directory))
    for (let round = 0; round < 40; round++) {
      writeFileSync(file(directory), mutate(rng, [original]))
      const found = await read().catch((caught: unknown) => {
        t.true(caught instanceof ShoalError, `seed ${seed}`)
        return {}
      })
      for (const [id, value] of Object.entries(found)) if (value !== undefined) t.is(value, values[id]!, `seed ${seed}`)
    }
    writeFileSync(file(directory), original)
  }
})
