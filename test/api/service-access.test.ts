import { PassThrough } from 'node:stream'
import test from 'ava'
import { CreateOneOffRequest } from '#proto'
import { serveOneOffContainer } from '../../src/api/one-off/serve-container.js'
import { parsePortPair } from '../../src/cli/service/forward.js'
import { newObjectId, nullLogger } from '../../src/common/index.js'
import { FakeClock } from '../manager/support/fake-clock.js'
import { until } from '../support/until.js'
import { type Json, serviceBody, Team, type User } from './team.js'

let team: Team
test.before(async () => {
  team = await Team.create(1)
  await team.must('ci', 'POST', '/services/create', serviceBody('shop_web'))
})
test.after.always(() => team?.close())

async function ask(user: User, path: string, body: Json = {}): Promise<string> {
  const { status, text } = await team.ask(user, 'POST', `/shoal/services/${path}`, { Cmd: ['sh'], ...body })
  return `${status} ${text}`
}

test.serial('both commands need the rights of an exec, and are audited', async (t) => {
  const Mounts = [{ Type: 'bind', Source: '/srv', Target: '/srv' }]
  await team.must('admin', 'POST', '/services/create', serviceBody('shop_host', { container: { Mounts } }))
  for (const verb of ['run', 'forward?port=80']) {
    t.regex(await ask('viewer', `shop_web/${verb}`), /^403/)
    t.regex(await ask('writer', `shop_web/${verb}`), /^403/)
    t.regex(await ask('ci', `shop_host/${verb}`), /^403 .*\/srv/)
  }
  t.is(await ask('ci', 'shop_web/forward?port=80&dryRun=1'), '204 ')
  t.like((await team.must<Json[]>('admin', 'GET', '/shoal/audit?user=ci')).slice(-2), [
    { Action: 'service run', Object: 'shop_host', Stack: 'shop', Result: 'denied' },
    { Action: 'service forward', Details: '--port 80', Result: 'denied' },
  ])
  await team.must('admin', 'DELETE', '/services/shop_host')
})

test.serial('bad input is refused with its value', async (t) => {
  t.regex(await ask('ci', 'shop_web/run', { Cmd: [] }), /^400 .*no command/)
  t.regex(await ask('ci', 'shop_web/run', { Volumes: 'all' }), /^400 .*all.*rw, ro or none/)
  t.regex(await ask('ci', 'shop_web/run', { Slot: 2 }), /^400 .*no slot 2/)
  t.regex(await ask('ci', 'shop_web/run', { Privileged: true }), /^400 .*Privileged/)
  t.regex(await ask('ci', 'shop_web/forward?port=65536'), /^400 .*65536/)
  t.regex(await ask('ci', 'absent/run'), /^404 .*absent/)
  t.deepEqual(
    ['80', '8080:80/tcp', ':80'].map((text) => parsePortPair(text).local),
    [80, 8080, 0],
  )
  for (const text of ['', '80:', '1:0', '65536:1', '53/udp', '0.0.0.0:1:2'])
    t.throws(() => parsePortPair(text), { message: /LOCAL:PORT/ })
})

test.serial('a one-off task counts against the quota, and is removed with its service', async (t) => {
  await team.must('admin', 'POST', '/shoal/stacks/shop/quota', { Replicas: 2 })
  const request = CreateOneOffRequest.create({ taskId: newObjectId(), service: 'shop_web', args: ['sh'] })
  await team.at.manager.features.oneOff.create(request)
  await team.at.manager.features.oneOff.create(request)
  t.regex(await ask('ci', 'shop_web/run'), /^403 .*the usage is 2 and would be 3/)
  t.is((await team.ask('ci', 'POST', '/services/create', serviceBody('shop_more'))).status, 403)
  t.false((await team.ask('admin', 'GET', '/tasks')).text.includes(request.taskId))
  await team.must('ci', 'DELETE', '/services/shop_web')
  await until(
    'the task is removed',
    async () => (await team.ask('admin', 'GET', `/tasks/${request.taskId}`)).status === 404,
  )
})

test('a node removes the container of a client that has fallen silent', async (t) => {
  const clock = new FakeClock()
  const calls: string[] = []
  const containers = {
    wait: () => new Promise(() => {}),
    stop: async () => calls.push('stop'),
    remove: async () => calls.push('remove'),
  }
  const [socket, heartbeat, timeoutMs] = [new PassThrough(), Buffer.from('0700000000000000', 'hex'), 60_000]
  const attachment = {
    tty: false,
    stdin: null,
    output: new PassThrough(),
    detached: Promise.resolve(false),
    close: () => {},
  }
  const served = serveOneOffContainer(
    { engine: { containers } as never, clock, logger: nullLogger },
    { id: 'c', attachment, socket },
  )
  await clock.advance(timeoutMs - 1)
  socket.write(heartbeat)
  await new Promise(setImmediate)
  await clock.advance(timeoutMs - 1)
  t.is(calls.length, 0)
  await clock.advance(1)
  await served
  t.deepEqual(calls, ['stop', 'remove'])
})

test('after its client has gone, the output of a command is still read until the command has stopped', async (t) => {
  const clock = new FakeClock()
  const [socket, output] = [new PassThrough(), new PassThrough({ objectMode: true })]
  const containers = { wait: () => new Promise(() => {}), stop: () => new Promise(() => {}) }
  const attachment = { tty: false, stdin: null, output, detached: Promise.resolve(false), close: () => {} }
  void serveOneOffContainer(
    { engine: { containers } as never, clock, logger: nullLogger },
    { id: 'c', attachment, socket },
  )
  socket.destroy()
  await clock.settle()
  for (const text of ['stopping', 'stopped']) output.write({ stream: 'stdout', data: Buffer.from(text) })
  await clock.settle()
  t.deepEqual([output.readableLength, output.destroyed], [0, false])
})
