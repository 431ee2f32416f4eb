import { BackupResult } from '#proto'
import { findVolume } from '../../../src/manager/volume-model/lookup.js'
import { snapshot } from '../support/state.js'
import { testBackups } from './script.js'

const DUMPED = { 'shoal.home': 'one', 'shoal.backup.command': 'dump', 'shoal.backup.restore-command': 'load' }
const failure = (code: string) => ({ failure: { kind: 'invalid', code, message: code } })

testBackups(
  'a restore keeps the warnings of its node, and a new leader neither stages nor loads it again',
  async (t, c) => {
    await c.addTarget()
    await c.deploy(DUMPED)
    c.setBackups([snapshot({ mode: 'command' })])
    c.answers.loadDump = null
    await c.restore()
    await c.sim.until('the dump is being loaded', () => c.operations.hanging > 0, 60_000)
    t.false(c.last('loadDump').operation.loadDump!.isResumed)
    const { generation } = findVolume(c.store.view(), 'db')!
    await c.elect()
    c.answers.loadDump = { result: BackupResult.create({ dataWarnings: ['skipped a table'] }) }
    await c.sim.until('the restore has ended', () => c.runs()[0]!.ended !== null, 60_000)
    t.like(c.runs()[0], { error: '', dataWarnings: ['skipped a table'] })
    t.is(findVolume(c.store.view(), 'db')!.generation, generation)
    t.is(c.received.filter(({ operation }) => operation.stageVolume || operation.loadDump).length, 2)
  },
)

testBackups('a restore fails if its service is removed before the command has run', async (t, c) => {
  await c.addTarget()
  await c.deploy(DUMPED)
  c.setBackups([snapshot({ mode: 'command' })])
  c.sim.images.set('app:1', { startMs: 3_600_000 })
  await c.restore()
  await c.removeService()
  t.regex(c.runs()[0]!.error, /the service was removed before the restore command/)
})

testBackups('only a failed command mentions that it may have run in the wrong service', async (t, c) => {
  await c.addTarget()
  await c.deploy(DUMPED)
  const errorAfter = async (code: string): Promise<string> => {
    c.answers.backupVolume = failure(code)
    await c.backUp()
    return c.runs().at(-1)!.error
  }
  t.is(await errorAfter('commandFailed'), 'commandFailed')
  await c.createService('web', { image: 'web', volumes: ['db'], volumeLabels: DUMPED })
  t.regex(await errorAfter('commandFailed'), /may run in any of the services db and web/)
  t.is(await errorAfter('targetFull'), 'targetFull')
})

testBackups('a scheduled backup that has exceeded its pause is not repeated before the next one', async (t, c) => {
  await c.addTarget()
  await c.deploy({ 'shoal.backup': '0 * * * *' })
  c.answers.backupVolume = failure('suspendTimeout')
  await c.wait(50 * 60_000)
  t.deepEqual(
    c.runs().map(({ error }) => error),
    ['suspendTimeout'],
  )
})

testBackups('a restore leaves the data where it is if its service can no longer run on the new node', async (t, c) => {
  await c.addTarget()
  await c.deploy({ 'shoal.home': 'one' })
  c.answers.stageVolume = null
  await c.restore({ node: 'm1' })
  await c.deploy({ 'shoal.home': 'one' }, ['node.hostname==w1'])
  delete c.answers.stageVolume
  await c.sim.until('the restore has ended', () => c.runs()[0]!.ended !== null, 60_000)
  t.regex(c.runs()[0]!.error, /does not allow m1/)
  t.deepEqual(c.hostsOf('db'), ['w1'])
})
