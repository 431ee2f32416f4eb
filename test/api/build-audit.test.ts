// The audit entries of builds.
import test from 'ava'
import { type AuditEvent, Caller, UserRole } from '#proto'
import { Scope } from '../../src/api/access/scope.js'
import { auditBuild } from '../../src/api/audit/builds.js'
import type { ApiModules } from '../../src/api/index.js'
import { RunningBuilds } from '../../src/api/running-builds.js'
import { forbidden, internal, nullLogger, systemClock, unavailable, unlessAborted } from '../../src/common/index.js'

function setUp(commit = async (): Promise<void> => {}) {
  const entries: string[] = []
  const record = ({ user, object, stack, result }: AuditEvent): void =>
    void entries.push(`${user} ${object} [${stack}] ${result}`)
  const audit = { commit: (entry: AuditEvent) => commit().then(() => record(entry)), enqueue: record }
  const cluster = { nodeProxy: () => ({}), features: () => ({ audit }), state: () => ({ nodeId: 'n1' }) }
  const m = { cluster, clock: systemClock, logger: nullLogger, facts: { name: 'm1' } } as unknown as ApiModules
  const caller = Caller.create({ user: 'ci', role: UserRole.DEPLOYER, stacks: ['shop'] })
  const client = { caller, scope: new Scope(caller, () => null as never), user: 'ci', address: '192.0.2.7' }
  const builds = new RunningBuilds(m)
  const build = (stack: string, work: (signal: AbortSignal) => Promise<void>): Promise<void> => {
    const summary = () => ({ stack, images: [`stack.shoal/${stack}/web`], steps: [] })
    return auditBuild(m, client, summary, () => builds.run('ci', summary, work))
  }
  return { entries, builds, build }
}

test("each build's entry has its stack, image and result", async (t) => {
  const { entries, builds, build } = setUp()
  await build('shop', async () => void t.deepEqual(entries, ['ci stack.shoal/shop/web [shop] unknown']))
  await t.throwsAsync(build('shop', () => Promise.reject(internal('commandFailed', 'exit code: 1'))))
  await t.throwsAsync(build('bank', () => Promise.reject(forbidden('outsideStacks', 'no'))))
  const cancelled = build('shop', (signal) => {
    builds.cancel(builds.list()[0]!.ID, 'ann')
    return unlessAborted(new Promise(() => {}), signal)
  })
  await t.throwsAsync(cancelled, { message: 'the build was cancelled by an admin (ann)' })
  t.deepEqual(
    entries.filter((entry) => !entry.endsWith('unknown')),
    [
      'ci stack.shoal/shop/web [shop] ok',
      'ci stack.shoal/shop/web [shop] failed',
      'ci stack.shoal/bank/web [] denied',
      'ci stack.shoal/shop/web [shop] cancelled',
    ],
  )
})

test("a user's build does not run if its entry cannot be stored", async (t) => {
  const { build } = setUp(() => Promise.reject(unavailable('noLeader', 'no leader')))
  await t.throwsAsync(
    build('shop', async () => t.fail()),
    { code: 'notAudited' },
  )
})
