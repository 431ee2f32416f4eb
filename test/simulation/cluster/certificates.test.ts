import { X509Certificate } from 'node:crypto'
import test from 'ava'
import { NodeRole } from '#proto'
import type { InspectedNodeJson } from '../../../src/common/api/node.js'
import { formatUnlockKey } from '../../../src/manager/index.js'
import { updateNode } from './commands.js'
import { Checkout } from './operator/checkout.js'
import { simulate } from './run.js'
import { DAY_MS, ScriptedCluster } from './scripted-cluster.js'
import type { Simulation } from './simulation.js'
import {
  certificates,
  expireCertificate,
  nodeDifferences,
  rotateCa,
  rotateToExpiringCa,
  setAutolock,
} from './workloads/certificates.js'

const hosts = ['m1', 'w1', 'w2']

async function differencesAfter(sim: Simulation, ms: number): Promise<string[]> {
  await sim.clock.sleep(ms)
  return sim.hosts.flatMap((host) => [...nodeDifferences(host, host.clockOffsetMs)])
}

test.serial('a rotation that waits for a node is a problem, and ends when the node returns', (t) =>
  simulate({ hosts }, async (sim) => {
    const problem = () => sim.problems().find(({ kind }) => kind === 'ca_rotation_stalled')
    const off = sim.host('w1')!.powerOff(200_000)
    await rotateCa(sim)
    await sim.clock.sleep(60_000)
    t.is(problem(), undefined)
    await rotateCa(sim)
    await sim.clock.sleep(130_000)
    t.regex(problem()!.cause, /waits for w1$/)
    t.regex(problem()!.remedy, /^start or unlock w1; .*shoal node rm/)
    await off
    t.deepEqual(await differencesAfter(sim, 15_000), [])
    t.is(problem(), undefined)
  }),
)

test.serial('a node that loses power before it gets its new certificate is not locked out', (t) =>
  simulate({ hosts }, async (sim) => {
    const w1 = sim.host('w1')!
    const issued = (): string => String(sim.view().get('node', w1.nodeId)!.certificate)
    const old = issued()
    sim.onCommit(() => void (w1.boots === 0 && issued() !== old && w1.powerOff(30_000)))
    await rotateCa(sim)
    t.deepEqual([await differencesAfter(sim, 60_000), w1.boots], [[], 1])
  }),
)

test.serial('a manager that was locked during a rotation and its demotion catches up when it is unlocked', (t) =>
  simulate({ hosts: ['m1', 'm2', 'm3'] }, async (sim) => {
    const m3 = sim.host('m3')!
    await setAutolock(sim, true)
    t.deepEqual(await differencesAfter(sim, 5000), [])
    await m3.killDaemon(5000)
    await rotateCa(sim)
    await updateNode(sim, m3, { desiredRole: NodeRole.WORKER })
    await sim.clock.sleep(60_000)
    t.is(m3.daemon!.node.state().localNodeState, 'locked')
    await m3.command((node) => node.unlock(formatUnlockKey(sim.view().cluster()!.unlockKey)))
    t.deepEqual(await differencesAfter(sim, 30_000), [])
  }),
)

test.serial('certificates are renewed before they expire', (t) =>
  simulate({ hosts }, async (sim) => {
    await rotateCa(sim) // for certificates of 90 days
    await sim.clock.sleep(20_000)
    for (const days of [80, 160]) {
      new ScriptedCluster(sim).setClocks(days * DAY_MS)
      await sim.clock.sleep(70_000)
      for (const { daemon } of sim.hosts) {
        const { cert, ca } = daemon!.node.membership()!
        t.true(sim.grpc.tls.accepts({ ca, nowMs: daemon!.process.now() + 89 * DAY_MS }, cert))
      }
    }
  }),
)

test.serial('node inspect shows the certificate that the node has, after a rotation, a renewal and a promotion', (t) =>
  simulate({ hosts }, async (sim) => {
    const [shell, w1] = [new Checkout(sim, 'shop'), sim.host('w1')!]
    const serialNumbers = new Set<string>()
    const check = async (role: string): Promise<void> => {
      await sim.clock.sleep(70_000)
      const own = new X509Certificate(w1.daemon!.node.membership()!.cert)
      const [node] = JSON.parse(await shell.succeed('node inspect w1')) as [InspectedNodeJson]
      const { Subject, Role, SerialNumber, NotAfter } = node.Certificate!
      t.deepEqual(
        [Subject.split(', '), Role, SerialNumber, new Date(NotAfter)],
        [own.subject.split('\n'), role.toLowerCase(), own.serialNumber, own.validToDate],
      )
      const expiry = own.validToDate.toISOString().slice(0, 19).replace('T', ' ')
      const pretty = await shell.succeed('node inspect --pretty w1')
      t.regex(pretty, new RegExp(`\nCertificate:\n Subject:\t+${Subject}\n Role:\t+${role}\n Expires at:\t+${expiry}`))
      serialNumbers.add(SerialNumber)
    }
    await check('Worker')
    await rotateCa(sim)
    await check('Worker')
    new ScriptedCluster(sim).setClocks(80 * DAY_MS)
    await check('Worker')
    await shell.succeed('node promote w1')
    await check('Manager')
    t.is(serialNumbers.size, 4)
  }),
)

test.serial('after an expiry, the only manager returns by itself, and a worker with a token', (t) =>
  simulate({ hosts }, async (sim) => {
    await Promise.all(['m1', 'w1'].map((name) => expireCertificate(sim.host(name)!, 5000)))
    t.regex((await differencesAfter(sim, 60_000)).join('\n'), /^w1 is error: the certificate of this node expired.*$/)
    await certificates.setUp!(sim)
    t.deepEqual(await differencesAfter(sim, 30_000), [])
  }),
)

test.serial('a root CA is a problem before it expires, and is replaced afterwards without losing a node', (t) =>
  simulate({ hosts }, async (sim) => {
    const problemAfter = async (days: number) => {
      new ScriptedCluster(sim).setClocks(days * DAY_MS)
      await sim.clock.sleep(20_000)
      return sim.problems().find(({ kind }) => kind === 'ca_expiring')
    }
    const ids = sim.hosts.map((host) => host.nodeId)
    await rotateToExpiringCa(sim, 35 * DAY_MS)
    t.deepEqual(await differencesAfter(sim, 20_000), [])
    t.is(await problemAfter(4), undefined)
    t.like(await problemAfter(6), { isCritical: false })
    t.like(await problemAfter(29), { isCritical: true })
    t.regex((await problemAfter(36))!.remedy, /shoal swarm recover/)
    await sim.host('m1')!.killDaemon(1000)
    t.regex((await differencesAfter(sim, 30_000)).join('\n'), /^(\w+ is error: the root CA .* expired on .*\n?){3}$/)
    await rotateCa(sim)
    t.regex(
      (await differencesAfter(sim, 30_000)).join('\n'),
      /^(w\d is error: the root CA .*swarm join --token.*\n?){2}$/,
    )
    t.regex((await problemAfter(36))!.cause, /expired one is still trusted by w\d(,| and) w\d$/)
    await certificates.setUp!(sim)
    t.deepEqual(await differencesAfter(sim, 30_000), [])
    t.deepEqual([sim.hosts.map((host) => host.nodeId), await problemAfter(36)], [ids, undefined])
  }),
)

test.serial('a restarted and a promoted manager start once their port is free', (t) =>
  simulate({ hosts: ['m1', 'm2', 'm3', 'w1'] }, async (sim) => {
    const [m3, w1] = [sim.host('m3')!, sim.host('w1')!]
    m3.portUsers = w1.portUsers = 1
    await updateNode(sim, w1, { desiredRole: NodeRole.MANAGER })
    await m3.killDaemon(1000)
    t.regex((await differencesAfter(sim, 60_000)).join(), /m3 is error: .*EADDRINUSE.*w1 is a manager without/)
    m3.portUsers = w1.portUsers = 0
    t.deepEqual(await differencesAfter(sim, 20_000), [])
  }),
)
