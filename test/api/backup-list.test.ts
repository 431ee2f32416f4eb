import test from 'ava'
import { BackupJob, BackupListing, BackupRun, BackupSnapshot, BackupVerification, JobResult } from '#proto'
import { snapshotsJson } from '../../src/api/convert/backup.js'
import { volumeJobId } from '../../src/manager/index.js'

const snapshots = [50, 100, 300].map((second) => BackupSnapshot.create({ id: `s${second}`, timeMs: second * 1000 }))

/** Lists the backups after a verification of the second one, which has begun at this time. */
function listed(second: number, error: string): unknown[] {
  const [started, ended] = [second, 400].map((seconds) => ({ seconds, nanos: 0, clockOffsetMs: 0 }))
  const result = error ? JobResult.RUN_FAILED : JobResult.RUN_COMPLETE
  const run = BackupRun.create({
    target: 'main',
    snapshot: snapshots[1]!,
    started: started!,
    ended: ended!,
    result,
    error,
  })
  const verification = BackupVerification.create({ runs: [run], lastSuccess: error ? null : run })
  const job = BackupJob.create({ id: volumeJobId('db'), verification })
  return snapshotsJson(BackupListing.create({ volume: 'db', target: 'main', snapshots }), [job]).map(
    ({ LastVerified, VerificationError }) => VerificationError ?? LastVerified,
  )
}

test('a backup that is later than the last verification has neither its time nor its error', (t) => {
  const time = '1970-01-01T00:06:40.000000000Z'
  t.deepEqual(listed(200, ''), [time, time, undefined])
  t.deepEqual(listed(200, 'no rows'), ['no rows', 'no rows', undefined])
  t.deepEqual(listed(10, ''), [time, time, undefined], "the clock of the backup's node is ahead")
})
