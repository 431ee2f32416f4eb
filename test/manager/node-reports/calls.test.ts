import test from 'ava'
import { AttachNetworkRequest, BackupResult, BackupRun, BackupShrinkage, IssueNodeCertificateRequest } from '#proto'
import { RESULT_BYTES_MAX } from '../../../src/manager/backups/options.js'
import { CertificateAuthority } from '../../../src/manager/ca/server.js'
import { AttachmentControl } from '../../../src/manager/control/attachments.js'
import { SNAPSHOT, testBackups } from '../backups/script.js'
import { codeOf } from '../lab.js'
import { startCluster } from '../support/cluster.js'

/** How many calls pass the limit before one fails with the code. */
async function callsUntil(code: string, call: () => Promise<unknown>): Promise<number> {
  let calls = 0
  while (calls < 2000 && (await codeOf(call())) !== code) calls++
  return calls
}

test("a node's attachments and certificate renewals are limited, apart from other nodes'", async (t) => {
  const c = await startCluster(2)
  t.teardown(() => c.stop())
  const attachments = new AttachmentControl(c.store, c.clock)
  const authority = new CertificateAuthority(c.store, c.clock)
  const clusterId = c.store.view().cluster()!.id
  for (const nodeId of ['n1', 'n2']) {
    const attach = () => attachments.attach(AttachNetworkRequest.create({ nodeId, network: 'missing' }))
    const renew = () => authority.issue(IssueNodeCertificateRequest.create(), { nodeId, clusterId })
    t.is(await callsUntil('tooManyAttachments', attach), 1000)
    t.is(await callsUntil('tooManyRenewals', renew), 30)
  }
  const aliases = Array(5000).fill('alias')
  await t.throwsAsync(attachments.attach(AttachNetworkRequest.create({ aliases })), { message: /use fewer aliases/ })
})

testBackups(
  "a backup's result is limited in size, and a malformed one does not break the problem rules",
  async (t, c) => {
    await c.addTarget()
    const large = { warning: 'w'.repeat(100_000), dataWarnings: Array(20_000).fill('warning') }
    c.answers.backupVolume = {
      result: BackupResult.create({ ...large, snapshots: [SNAPSHOT], shrinkage: BackupShrinkage.create() }),
    }
    await c.backUp()
    t.like(c.runs(), [{ snapshot: SNAPSHOT, shrinkage: null }])
    t.true(BackupRun.encode(c.runs()[0]!).length < RESULT_BYTES_MAX)
    t.regex(c.problems().join(), /^backup_retention_failed: was backed up, but w+…$/)
  },
)
