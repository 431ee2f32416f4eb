// What the chat and `shoal status` ask of a project's operator, and whether that helps.
import test, { type ExecutionContext } from 'ava'
import { BackupTarget } from '#proto'
import { newObjectId } from '../../../src/common/index.js'
import { prepareRebuild } from '../../../src/manager/index.js'
import { restoreSwarm } from './copies/lost-state.js'
import { BackupOperations } from './model/backup-node.js'
import { Snapshots } from './model/snapshots.js'
import { Checkout } from './operator/checkout.js'
import { runStep, simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { chatMessages, incidents } from './workloads/incidents.js'
import { followRemedy, reportedProblems } from './workloads/remedies.js'

const MINUTE = 60_000
const APP = 'registry.test/forge:1'
const GROUP = 'forge_data.group'
const MANAGERS = ['m1', 'm2', 'm3']

const compose = (fields: object = {}): string =>
  JSON.stringify({ services: { server: { image: APP, restart: 'always', volumes: ['./gitea:/data'], ...fields } } })

/**
 * Declares a test with a project whose service needs 90 s for each start, and so is down for longer than an alert
 * waits.
 */
function scenario(
  title: string,
  hosts: string[],
  script: (t: ExecutionContext, sim: Simulation, forge: Checkout) => Promise<void>,
): void {
  test.serial(title, (t) =>
    simulate({ hosts, workloads: [{ ...incidents, checks: [] }] }, async (sim) => {
      sim.registry.publish(APP, { files: {} })
      sim.programs.push(({ command }) => ({ startMs: command[0] === 'hang' ? 60 * MINUTE : 90_000 }))
      const forge = new Checkout(sim, 'forge', { 'compose.yaml': compose(), 'gitea/app.ini': '' })
      await script(t, sim, forge).finally(() => t.log(chatMessages(sim).join('\n\n')))
    }),
  )
}

/** Collects each problem that asks for something, from now on. */
function watchRequests(sim: Simulation): Set<string> {
  const requests = new Set<string>()
  sim.clock.every(2000, () => {
    for (const { kind, cause, remedy, needsOperator } of sim.problems())
      if (needsOperator || /volume (move|abandon|restore)/.test(cause + remedy)) requests.add(`${kind} ${cause}`)
  })
  return requests
}

scenario(
  "the README's path and a reboot send nothing, and a power failure three messages",
  ['m1'],
  async (t, sim, forge) => {
    const requests = watchRequests(sim)
    await forge.succeed('deploy')
    await forge.succeed('gateway enable')
    await forge.succeed('backup target add main /backups')
    await forge.succeed('protect --domain server=git.internal:3000 --backup daily')
    await forge.succeed('deploy')
    for (const name of ['m2', 'm3']) {
      await sim.join(name)
      await sim.clock.sleep(3 * MINUTE)
    }
    await forge.succeed('protect --standby --size 1g --no-rehearse')
    await forge.succeed('deploy')
    await sim.clock.sleep(3 * MINUTE)
    t.true(sim.view().byName('volume', GROUP)!.isArmed)
    t.deepEqual([chatMessages(sim), [...requests]], [[], []])

    await runStep(sim, { name: 'reboot' })
    await sim.clock.sleep(3 * MINUTE)
    t.true(sim.hosts.every(({ boots }) => boots > 0))
    t.deepEqual([chatMessages(sim), [...requests]], [[], []])

    const home = sim.host(sim.view().byName('volume', GROUP)!.home)!
    const host = MANAGERS.find((name) => name !== home.name)!
    const off = home.powerOff(7 * MINUTE)
    await sim.clock.sleep(6 * MINUTE)
    const problems = (await forge.run('status', { host })).stdout.split('Problems:\n')[1]!
    t.log(problems)
    t.deepEqual(problems.match(/^ {2}\S.*/gm), [`  node ${home.name} is not responding`])
    t.notRegex(problems, /7946|remove the label/)
    await off
    await sim.clock.sleep(20 * MINUTE)
    const messages = chatMessages(sim)
    t.true(messages.length <= 3)
    t.regex(messages[0]!, new RegExp(`service forge_server is down because node ${home.name} is not responding`))
    t.regex(
      messages[1]!,
      /^\[FIRING:1.*\ndata of forge \(\.\/gitea\) has failed over .*: no write that was acknowledged through a domain was lost, but up to \d+s of other writes may be missing\n +check the application's data.*--copy-of forge.*\nOutage over: /,
    )
    t.notRegex(messages.join(), /action needed[ :]\(?[^y]/i)
  },
)

scenario('a rebuild with a slow restore asks for nothing', ['m1'], async (t, sim, forge) => {
  const target = BackupTarget.create({ id: 'main', url: '/backups' })
  const { key } = await sim.call(({ features }) => features.backups.addTarget(target))
  await forge.succeed('protect --backup daily')
  await forge.succeed('deploy')
  await forge.succeed('backup run')
  const { file } = await prepareRebuild(sim.repositories.get('/backups/swarm')!.at(-1)!.state!, {
    ...{ access: { url: '/backups', key, credentials: {} }, atMs: 0, restoresVolumes: true, isReadOnly: false },
    ...{ nowMs: sim.clock.now(), newId: newObjectId },
  })
  sim.state(BackupOperations).transferMaxMs = 8 * MINUTE
  await restoreSwarm(sim.host('m1')!, file)
  const requests = watchRequests(sim)
  await sim.until('it is being restored', () => sim.problems().some(({ work }) => work?.kind === 'rebuild'))
  await sim.clock.sleep(12 * MINUTE)
  t.true(sim.containers('forge_server')[0]!.isHealthy)
  t.deepEqual([chatMessages(sim), [...requests]], [[], []])
  t.regex(sim.problems().find(({ kind }) => kind === 'node_down')!.remedy, /shoal node rm/)
  // The former host has not been removed, which is alerted in the end.
  await sim.clock.sleep(30 * MINUTE)
  t.regex(chatMessages(sim).join(), /node m1 is .*shoal node rm/s)
  await followRemedy(forge, 'node_down')
  t.deepEqual(await reportedProblems(forge), [])
})

scenario('the alert of a task that is not ready ends only when its replacement is', ['m1'], async (t, sim, forge) => {
  await forge.succeed('deploy')
  sim.containers('forge_server')[0]!.setReady(false)
  await sim.until('it is alerted', () => /service restart/.test(chatMessages(sim).join()))
  const restart = forge.succeed('service restart forge_server.1')
  await sim.until('it is resolved', () => /Resolved/.test(chatMessages(sim).join()))
  t.true(sim.containers('forge_server').some(({ isHealthy, isUnready }) => isHealthy && !isUnready))
  await restart
})

scenario('a deploy that is stuck is alerted after ten minutes', ['m1'], async (t, sim, forge) => {
  forge.write({ 'compose.yaml': compose({ entrypoint: ['hang'] }) })
  await forge.succeed('deploy --detach')
  await sim.clock.sleep(9 * MINUTE)
  t.like(await reportedProblems(forge), [{ Kind: 'tasks_missing', HandledBy: { Kind: 'deploy' } }])
  t.deepEqual(chatMessages(sim), [])
  await sim.clock.sleep(2 * MINUTE)
  t.regex(chatMessages(sim).join(), /action needed.*forge_server/s)
  await runStep(sim, { name: 'follow remedies' })
  t.deepEqual(await followRemedy(forge, 'tasks_missing'), ['service explain forge_server'])
})

scenario("a detached deploy converts a project's data, and a remedy grows it", ['m1'], async (t, sim, forge) => {
  await forge.succeed('deploy')
  await forge.succeed('protect --size 1g --no-rehearse')
  await forge.succeed('deploy --detach')
  await sim.clock.sleep(5 * MINUTE)
  t.deepEqual(chatMessages(sim), [])
  t.deepEqual(await reportedProblems(forge), [])

  sim.state(Snapshots).usage.set(GROUP, 90)
  await sim.until('it is nearly full', () => sim.problems().length > 0, 5 * MINUTE)
  t.deepEqual(await followRemedy(forge, 'volume_nearly_full'), ['protect --size 2G', 'deploy'])
  t.is(sim.view().byName('volume', GROUP)!.spec!.annotations!.labels['shoal.size'], '2G')
})
