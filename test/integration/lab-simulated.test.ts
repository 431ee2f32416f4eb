// Simulated workers, through the commands of the packaged program.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { simulatedStatus } from '../../src/lab/index.js'
import { LabCommand } from '../lab/support.js'
import { requireProgram } from '../support/skip.js'
import { call, clock, docker, Lab, type LabHost, ok, running, until } from './support.js'

const command = new LabCommand('labsim', '10.93.115')
const IMAGE = `${command.subnet}.254:5000/none:1`
const SIMULATED_ONLY = ['--constraint', 'engine.labels.shoal.simulated==true']
const TIMEOUT_MS = 600_000

const open = (): Lab => Lab.open(command.name, clock)
const manager = (): LabHost => open().plan.hosts.find((h) => open().isUp(h))!
const create = (name: string, ...flags: string[]): Promise<string> =>
  ok(manager(), 'service', 'create', '-d', '--no-resolve-image', '--name', name, ...SIMULATED_ONLY, ...flags, IMAGE)

/** Waits until exactly this many simulated nodes exist and all are ready, and returns their IDs by name. */
const readyNodes = (count: number): Promise<Record<string, string>> =>
  until(`${count} simulated nodes are ready`, 120, async () => {
    const format = ['--format', '{{.Hostname}} {{.ID}} {{.Status}}']
    const lines = (await ok(manager(), 'node', 'ls', '--filter', 'label=shoal.simulated', ...format)).split('\n')
    const isReady = lines.length === count && lines.every((line) => line.endsWith(' Ready'))
    return isReady && Object.fromEntries(lines.map((line) => line.split(' ').slice(0, 2)))
  })

const listed = (pattern: RegExp): Promise<boolean> =>
  until(`lab ls shows ${pattern}`, 120, async () => pattern.test(await command.ok('ls')))

test.before(async (t) => {
  t.timeout(TIMEOUT_MS)
  requireProgram('docker')
  await command.run('down')
  await command.ok('up', '--subnet', command.subnet, '--workers', '0', '--simulated', '12')
})
test.after.always(() => command.close())

test.serial('simulated workers run tasks and complete jobs; logs and exec say why there is no container', async (t) => {
  t.timeout(TIMEOUT_MS)
  t.true('sim12' in (await readyNodes(12)))
  await create('web', '--replicas', '24')
  await create('job', '--mode', 'replicated-job')
  await running(manager(), 'web', 24, 120)
  await until('the job is complete', 120, async () => /Complete/.test(await ok(manager(), 'service', 'ps', 'job')))
  await listed(/^SIMULATED +UP +READY +TASKS\n12 +12 +12 +24$/m)
  const why = /node sim\d+ is a simulated worker and runs no containers/
  await until('service logs say why', 120, async () =>
    why.test((await docker(manager(), ['service', 'logs', 'job'])).stderr),
  )
  await until('exec says why', 120, async () => why.test((await docker(manager(), ['exec', 'web.1', 'true'])).stderr))
  t.regex(await command.refused('exec', 'sim1', 'true'), /"sim1" is not a host: simulated workers only support/)
})

test.serial('after the leader is killed, their sessions return and they start new tasks', async (t) => {
  t.timeout(TIMEOUT_MS)
  const before = await readyNodes(12)
  const leader = await until('there is a leader', 120, async () => {
    for (const host of open().plan.hosts)
      if ((await call<{ Role: string }>(host.socket, 'GET', '/shoal/node/raft')).Role === 'leader') return host
    return null
  })
  await command.ok('kill', leader.name)
  await until('the service is scaled', 120, () => ok(manager(), 'service', 'scale', '-d', 'web=36'))
  await running(manager(), 'web', 36, 120)
  t.deepEqual(await readyNodes(12), before)
  await listed(/^12 +12 +12 +36$/m)
})

test.serial('they return as the same nodes after a restore, and a lab file changes their number', async (t) => {
  t.timeout(TIMEOUT_MS)
  const before = await readyNodes(12)
  await command.ok('stop')
  t.regex(await command.ok('ls'), /^12 +0 +0 +0$/m)
  await command.ok('save', 'twelve')
  await command.ok('restore', 'twelve')
  await listed(/^12 +12 +12 /m)
  t.deepEqual(await readyNodes(12), before)

  await command.ok('kill', 'simulated')
  t.is(simulatedStatus(open().plan).workers, 0)
  await command.ok('start', 'simulated')
  t.deepEqual(await readyNodes(12), before)

  const file = await command.ok('config')
  t.regex(file, /^simulated: 12$/m)
  writeFileSync(join(command.dir, 'lab.yaml'), file.replace('simulated: 12', 'simulated: 2'))
  await command.ok('up', '--file', 'lab.yaml')
  t.deepEqual(await readyNodes(2), { sim1: before.sim1, sim2: before.sim2 })

  await command.ok('down')
  t.deepEqual(command.kernelObjects(), [])
})
