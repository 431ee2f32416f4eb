import test from 'ava'
import { CheckReport, skippedSnapshot } from '../../../src/worker/backups/check-report.js'

const ID = '1a'.repeat(32)

function reportOf(line: string): CheckReport {
  const report = new CheckReport()
  report.add(line)
  return report
}

test('truncated and corrupted data files are named', (t) => {
  for (const line of [
    `pack ${ID}: unexpected file size: got 0, expected 600134`,
    `Pack ID does not match, want ${ID}, got ${'2b'.repeat(32)}`,
    `pack ${ID} contains 2 errors: [blob f74f2a7f: ciphertext verification failed]`,
  ])
    t.deepEqual([...reportOf(line).packIds], [ID], line)
})

test('damage that a repair can remove is distinguished from backups that lack data', (t) => {
  for (const [line, hasDamagedFiles] of [
    [`pack ${ID}: does not exist`, true],
    [`error: error loading index ${ID}: load <index/1a1a1a1a1a>: invalid data returned`, true],
    [`  decrypting blob ${ID} failed: ciphertext verification failed`, true],
    [`  tree ${ID}: file "too short" blob ${ID} not found in index`, false],
    ['error: load <snapshot/9fde99e6ef>: invalid data returned', false],
  ] as const) {
    t.like(reportOf(line), { hasDamagedFiles }, line)
    t.not(reportOf(line).cause, '', line)
  }
})

test('failed requests and unused files are no damage', (t) => {
  for (const line of [
    'Load(<data/1a1a1a1a1a>, 0, 0) returned error, retrying after 1s: unexpected EOF',
    `pack ${ID} failed to download: 503 Service Unavailable`,
    `pack ${ID} contains 1 errors: [partial download error: unexpected EOF]`,
    `pack ${ID}: not referenced in any index`,
    'Fatal: repository contains errors',
  ])
    t.is(reportOf(line).cause, '', line)
  t.deepEqual(skippedSnapshot('could not load snapshot 9fde99e6: i/o timeout'), { id: '9fde99e6', isCorrupted: false })
})
