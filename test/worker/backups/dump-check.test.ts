// What makes a dump a bad one, and which dumps expire.
import { Readable } from 'node:stream'
import test from 'ava'
import { DumpCheck } from '../../../src/worker/backups/dump-check.js'
import { backupsOf, expiredDumps } from '../../../src/worker/backups/snapshot-tags.js'

/** Returns the defect that the check finds in an output, each chunk of which takes `chunkMs`. */
async function defectOf(chunks: string[], chunkMs = 0): Promise<string | undefined> {
  let nowMs = 0
  const check = new DumpCheck({ monotonic: () => nowMs })
  async function* output() {
    for (const chunk of chunks) {
      nowMs += chunkMs
      yield Buffer.from(chunk)
    }
  }
  try {
    for await (const _ of check.read(output()));
  } catch (error) {
    if (error !== check.defect) throw error
  }
  return check.defect?.code
}

const ROWS = '1\trow\n'.repeat(2000)

test('an output that is empty, lacks its last comment or never ends is no dump', async (t) => {
  for (const chunks of [[], ['\n']]) t.is(await defectOf(chunks), 'dumpEmpty')
  t.is(await defectOf(['\n', ROWS, '\n']), undefined)
  for (const [first, last] of [
    ['--\n-- PostgreSQL database dump\n--\n', '--\n-- PostgreSQL database dump complete\n--\n\n\\unrestrict a\n'],
    ['--\n-- PostgreSQL database cluster dump\n--\n', '-- PostgreSQL database cluster dump complete\n'],
    ['/*M!999999\\- enable the sandbox mode */\n-- MariaDB dump 10.19\n', '-- Dump completed on 2026-01-02\n'],
    ['-- MySQL dump 10.13\n', '-- Dump completed on 2026-01-02\n'],
  ] as const) {
    t.is(await defectOf([...first, ROWS, ...last]), undefined)
    t.is(await defectOf([first, ROWS]), 'dumpTruncated')
    t.is(await defectOf([...first, ROWS]), 'dumpTruncated', 'the first comment spans several chunks')
    t.is(await defectOf([first, last.replaceAll('--', '1\t--')]), 'dumpTruncated', 'a row quotes the last comment')
  }
  t.is(await defectOf(['PGDMP\n-- PostgreSQL database dump\n', ROWS]), undefined)
  t.is(await defectOf([...'1234567'], 3_600_000), 'dumpTimeout')
})

test('dumps that are joined or nested are complete if each has its last comment', async (t) => {
  const [all, one] = ['cluster dump', 'dump'].map((what) => ({
    first: `--\n-- PostgreSQL database ${what}\n--\n`,
    last: `--\n-- PostgreSQL database ${what} complete\n--\n`,
  }))
  const roles = all!.first + all!.last
  const database = one!.first + ROWS + one!.last
  for (const [chunks, defect] of [
    [[roles, database], undefined],
    [[roles, 'PGDMP', ROWS], undefined],
    [[all!.first, database, database, all!.last], undefined],
    [['-- MySQL dump 10.13\n', ROWS, '-- Dump completed\n', database], undefined],
    [[roles, one!.first], 'dumpTruncated'],
    [[database, one!.first, '1\n'], 'dumpTruncated'],
    [[all!.first, database], 'dumpTruncated'],
  ] as const) {
    t.is(await defectOf([...chunks]), defect)
    t.is(await defectOf([chunks.join('')]), defect)
  }
})

test('compression is recognized by the first bytes', async (t) => {
  for (const [head, encoding] of [
    ['-- a', 'plain'],
    ['\x1f\x8b\x08', 'compressed'],
    ['PGDMP\x01\x0e\0\x04\x08\x01\x01\x01\0\0\0', 'compressed'],
    ['PGDMP\x01\x0e\0\x04\x08\x01\0\0\0\0\0', 'plain'],
    ['PGDMP\x01\x10\0\x04\x08\x01\x01\0\x21', 'compressed'],
    ['PGDMP\x01\x10\0\x04\x08\x01\0\0\x21', 'plain'],
  ] as const) {
    const check = new DumpCheck({ monotonic: () => 0 })
    for await (const _ of check.read(Readable.from([Buffer.from(head, 'latin1')])));
    t.is(check.encoding, encoding)
  }
})

test('a dump follows its backup through a pin, and expires with it', (t) => {
  const all = Object.entries({
    d0: 'dump=db backup=lost',
    a: 'complete',
    d1: 'dump=db backup=a size=5 encoding=plain',
    pinned: 'complete id=b pinned',
    d2: 'dump=db backup=b size=1 shrunk',
    d3: 'dump=cache backup=lost',
    failed: 'incomplete',
  }).map(([id, tags]) => ({ id, tags: tags.split(' '), hostname: 'shoal', time: '2026-01-02T03:04:05Z' }))
  t.deepEqual(
    backupsOf(all).map(({ id, dumps }) => [
      id,
      ...dumps.map((d) => `${d.id} ${d.sizeBytes} ${d.hasShrunk} ${d.encoding}`),
    ]),
    [
      ['a', 'd1 5 false plain'],
      ['pinned', 'd2 1 true '],
    ],
  )
  t.deepEqual(expiredDumps(all, ['a']), ['d0', 'd1'])
})
