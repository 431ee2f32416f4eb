// `shoal swarm raft`. test/manager/raft-inspector.test.ts has what needs the real log.
import test from 'ava'
import { BackupTarget, RegistryLogin, StoreAction } from '#proto'
import type { RaftJson } from '../../../../src/common/api/raft.js'
import { formatUnlockKey } from '../../../../src/manager/index.js'
import { simulate } from '../run.js'
import { ScriptedCluster } from '../scripted-cluster.js'
import { Checkout } from './checkout.js'

const APP = 'registry.test/app:1'
const hosts = ['m1', 'm2', 'm3', 'w1']

test.serial('every manager shows all managers and any log, to admins only', (t) =>
  simulate({ hosts }, async (sim) => {
    const shell = new Checkout(sim, 'shop', { value: 'x' })
    await new ScriptedCluster(sim).elect('m2')
    for (const line of ['access enable --ssh-only', 'user create bob --role deployer --stack shop'])
      await shell.succeed(line)
    await shell.succeed('secret create password value')
    await shell.succeed('secret rm password')
    await sim.clock.sleep(2000)
    // The model's members update their commit index only then.
    sim.raft.changed()
    await sim.clock.sleep(3000)
    for (const host of ['m1', 'm2', 'm3']) {
      const text = await shell.succeed('swarm raft', { host })
      t.regex(text, /^HOST +STATE +ROLE +TERM +LAST +COMMIT +APPLIED +LEADER\nm1 +up +follower( +\d+){4} +m2\n/)
      t.regex(text, new RegExp(`\nm2 +up +leader +${sim.raft.term} .*\nm3 +up +follower .*\n\nThe log of ${host} has`))
      t.regex(text, /\n\d+ +\d+ +yes +create +secret +password\n[\s\S]*\d+ +yes +remove +secret +password\n/)
    }
    const { Log } = JSON.parse(await shell.succeed('swarm raft --node m3 -n 2 --format json')) as RaftJson
    t.like(Log, { Hostname: 'm3', Entries: [{ Index: Log!.LastIndex - 1 }, { Index: Log!.LastIndex }] })
    t.is(await shell.succeed('swarm raft -n 0 --format {{.Role}}', { host: 'm2' }), 'leader\n')

    for (const [flags, options, message] of [
      ['-n 1001', {}, /invalid tail 1001: use 0 to 1000/],
      ['--node w1', {}, /node w1 is not a manager.*use m1, m2, m3/],
      ['--node absent', {}, /node absent not found/],
      ['-n 1', { host: 'w1' }, /not a swarm manager/],
      ['-n 1', { user: 'bob' }, /admin/],
    ] as const) {
      const { status, stdout, stderr } = await shell.run(`swarm raft ${flags}`, options)
      t.deepEqual([status, stdout], [1, ''], flags)
      t.regex(stderr, message)
    }
  }),
)

test.serial('it works on both sides of a partition, and without a quorum', (t) =>
  simulate({ hosts: ['m1', 'm2', 'm3', 'm4', 'm5'] }, async (sim) => {
    const shell = new Checkout(sim, 'shop')
    await new ScriptedCluster(sim).elect('m1')
    for (const line of ['access enable --ssh-only', 'user create ann --role admin']) await shell.succeed(line)
    await sim.clock.sleep(2000)
    /** The laptop still reaches the host. */
    const cutOff = (name: string): (() => void) =>
      sim.network.cut((from, to) => [from, to].includes(name) && [from, to].every((end) => sim.host(end)))
    const heal = [cutOff('m5')]
    await sim.clock.sleep(5000)
    t.regex(await shell.succeed('swarm raft'), /\nm5 +unreachable( +-){6}\n\nm5 \(.*\): .*up to index \d+\n\nThe log/)
    t.regex(await shell.succeed('swarm raft', { host: 'm5' }), /\nm5 +up .* -\n[\s\S]*reaches 1 of 5 managers/)
    t.like(await shell.run('swarm raft --node m5'), { status: 1, stderr: 'manager m5 has not sent its log\n' })

    heal.push(cutOff('m3'), cutOff('m4'))
    await sim.host('m2')!.killDaemon(5000)
    await sim.clock.sleep(20_000)
    t.is((await shell.run('node ls')).status, 1)
    t.regex((await shell.run('swarm raft', { user: 'ann' })).stderr, /cannot verify users.*as root/)
    const text = await shell.succeed('swarm raft --node m2')
    t.regex(text, /\nm1 +up .* -\nm2 +up .* -\nm3 +unreachable/)
    t.regex(text, /reaches 2 of 5 managers, and a quorum needs 3\.\n\nThe log of m2 has entries 1 to \d+\.\nINDEX/)
    for (const restore of heal) restore()
  }),
)

test.serial('no value of a secret, config, variable, password, token or key is shown', (t) =>
  simulate({ hosts }, async (sim) => {
    sim.registry.publish(APP, {})
    const web = { image: APP, environment: { A: 'planted-compose', B: '$STORED' }, command: ['planted-command'] }
    const shell = new Checkout(sim, 'shop', {
      'compose.yaml': JSON.stringify({ services: { web } }),
      ...Object.fromEntries(['secret', 'version', 'config'].map((name) => [name, `planted-${name}`])),
    })
    for (const line of [
      'secret create password secret',
      'secret update password version',
      'config create settings config',
      'env set STORED=planted-stored',
      'deploy',
      `service create -d --name api -e A=planted-env -l a=planted-label --log-opt tag=planted-option ${APP}`,
      'alert add ops --webhook https://hooks.test/planted-webhook',
      'swarm update --autolock',
      'swarm join-token --rotate worker',
    ])
      await shell.succeed(line)
    const login = RegistryLogin.create({ registry: 'other.test', username: 'ann', password: 'planted-login' })
    await sim.call(({ features }) => features.registries.login(login))
    const target = BackupTarget.create({ id: 'main', url: '/backups' })
    const { key: backupKey } = await sim.call(({ features }) => features.backups.addTarget(target))
    await sim.clock.sleep(5000)

    const { rootCa, unlockKey } = sim.view().cluster()!
    const planted = 'compose command secret version config stored env label option webhook login'.split(' ')
    const values = [
      ...planted.map((name) => `planted-${name}`),
      backupKey,
      rootCa!.workerToken,
      rootCa!.managerToken,
      Buffer.from(rootCa!.key).toString().split('\n')[1]!,
    ].map((text) => Buffer.from(text))
    const actions = sim.raft.log.flat().flatMap((proposal) => proposal.actions)
    const log = Buffer.concat(actions.map((action) => StoreAction.encode(action)))
    for (const format of ['', ' --format json']) {
      const output = await shell.succeed(`swarm raft -n 1000 --node m2${format}`)
      for (const name of ['password', 'settings', 'stack-env', 'shop_web.1', 'api', 'alert-state', 'cluster'])
        t.true(output.includes(name), name)
      for (const value of [...values, Buffer.from(unlockKey)]) {
        t.true(log.includes(value), `the log has ${value}`)
        for (const encoding of ['latin1', 'base64', 'hex'] as const) t.false(output.includes(value.toString(encoding)))
      }
      t.false(output.includes(formatUnlockKey(unlockKey)))
      t.notRegex(output, /planted|SWMTKN|BEGIN/)
    }
  }),
)
