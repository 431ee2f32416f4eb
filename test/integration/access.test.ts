// Users with the stock clients, by TLS and SSH, and the discovery socket, on two managers.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import test from 'ava'
import { type Result, type Running, start } from '../support/run.js'
import { SshLab } from './ssh-lab.js'
import {
  call,
  DOCKER,
  DOCKERS,
  initSwarm,
  type Lab,
  type LabHost,
  lab,
  ok,
  running,
  until,
  webImage,
} from './support.js'

const SHOAL = resolve('bin/shoal')
const dir = mkdtempSync(join(tmpdir(), 'shoal-access-'))
let l: Lab
let m1: LabHost
let m2: LabHost
let image: string

/** Runs a client on the lab's switch, beside the cluster. */
const begin = (program: string, ...args: string[]): Running =>
  start('nsenter', [`--net=/run/netns/${l.plan.switchNetns}`, program, ...args], {
    cwd: dir,
    env: { PATH: process.env.PATH, HOME: dir, DOCKER_CONFIG: join(dir, 'docker') },
    timeout: 90_000,
  })
const client = (program: string, ...args: string[]): Promise<Result> => begin(program, ...args).done
async function output(program: string, ...args: string[]): Promise<string> {
  const { status, stdout, stderr } = await client(program, ...args)
  if (status !== 0) throw new Error(`${program} ${args.join(' ')}: ${status}: ${stderr}`)
  return stdout.trim()
}
const admin = (...args: string[]): Promise<string> => output(SHOAL, '-H', `unix://${m1.socket}`, ...args)

test.before(async () => {
  l = await lab('access', '10.92.146', 2, 0, ['--live-restore'])
  ;[m1, m2] = l.plan.hosts as [LabHost, LabHost]
  image = await webImage(l, m1)
  await initSwarm(m1, [m2])
  await admin('access', 'enable', '--name', m1.address)
  const token = await ok(m1, 'swarm', 'join-token', '-q', 'manager')
  await ok(m2, 'swarm', 'join', '--advertise-addr', m2.address, '--token', token, `${m1.address}:2377`)
  writeFileSync(
    join(dir, 'stack.yaml'),
    `version: '3.8'
services:
  web:
    image: ${image}
    command: [sh, -c, 'echo started; exec sleep 1d']
    environment: { PASSWORD: hunter2 }
    stop_signal: KILL
    secrets: [token]
    configs: [site]
    deploy: { placement: { constraints: [node.hostname==${m2.name}] } }
secrets: { token: { file: ./stack.yaml } }
configs: { site: { file: ./stack.yaml } }
`,
  )
  await admin('user', 'create', 'ci', '--role', 'deployer', '--stack', 'shop', '--output', 'ci.dockercontext')
  await admin('user', 'create', 'ann', '--role', 'viewer', '--stack', 'shop', '--output', 'ann.dockercontext')
  await ok(m1, 'stack', 'deploy', '-c', join(dir, 'stack.yaml'), 'bank')
})
test.after.always(async () => {
  await l?.down()
  rmSync(dir, { recursive: true, force: true })
})

test.serial('each client imports the context file, and deploys, reads and enters only its stack', async (t) => {
  await running(m1, 'bank_web', 1, 60)
  for (const [i, program] of [...DOCKERS, SHOAL].entries()) {
    await output(program, 'context', 'import', `ci${i}`, 'ci.dockercontext')
    const ci = (...args: string[]): Promise<string> => output(program, '--context', `ci${i}`, ...args)
    await ci('stack', 'deploy', '-c', 'stack.yaml', 'shop')
    await running(m1, 'shop_web', 1, 60)
    await until('the task has logged', 60, async () => /started/.test(await ok(m1, 'service', 'logs', 'shop_web')))
    const [services, tasks, logs, exec, other] = await Promise.all([
      ci('service', 'ls', '--format', '{{.Name}}'),
      ci('stack', 'ps', 'shop'),
      ci('service', 'logs', 'shop_web'),
      ci('exec', 'shop_web.1', 'sh', '-c', 'echo $PASSWORD'),
      client(program, '--context', `ci${i}`, 'exec', 'bank_web.1', 'true'),
    ])
    t.is(services, 'shop_web', program)
    t.regex(tasks, /shop_web\.1 .* Running/, program)
    t.regex(logs, /started/, program)
    t.is(exec, 'hunter2', program)
    t.regex(other.stderr, /container bank_web.1 does not belong to the stacks of user ci/, program)
  }
})

test.serial(
  'a manager that joined later listens too, and a viewer sees no environment values on any node',
  async (t) => {
    await output(SHOAL, 'context', 'import', 'ann', 'ann.dockercontext')
    t.regex(await admin('access', 'status'), new RegExp(`${m2.name} +listening`))
    const { Storage } = JSON.parse(await output(DOCKER, 'context', 'inspect', 'ann'))[0]
    const files = ['cacert=ca', 'cert=cert', 'key=key'].map(
      (f) => `--tls${f.replace('=', `=${Storage.TLSPath}/docker/`)}.pem`,
    )
    for (const { address } of [m1, m2]) {
      const ann = (...args: string[]) => output(DOCKER, '-H', `tcp://${address}:2376`, '--tlsverify', ...files, ...args)
      const inspected = await ann('container', 'inspect', 'shop_web.1')
      t.regex(inspected, /"PASSWORD="/)
      t.notRegex(inspected, /hunter2/)
      t.regex(await ann('ps', '--format', '{{.Names}}'), address === m2.address ? /^shop_web\.1\.\w+$/ : /^$/)
    }
  },
)

test.serial('a forced SSH command has the rights of its user', async (t) => {
  const laptop = new SshLab(l)
  laptop.configure('StrictHostKeyChecking accept-new')
  const server = await laptop.startSshd(m2)
  await server.exec(`sed -i 's/^/restrict,command="shoal system dial-stdio --as ci" /' /run/keys-root`)
  for (const program of [DOCKER, SHOAL]) {
    const bySsh = (...args: string[]): Promise<Result> => laptop.run(program, '-H', `ssh://root@${m2.address}`, ...args)
    t.like(await bySsh('stack', 'services', 'shop', '--format', '{{.Name}}'), { stdout: 'shop_web\n' })
    t.like(await bySsh('exec', 'shop_web.1', 'echo', 'in'), { stdout: 'in\n' })
    t.regex((await bySsh('swarm', 'join-token', 'manager')).stderr, /needs the role admin/)
  }
})

test.serial('an exec continues when its user gains rights, and fails when the user loses some', async (t) => {
  const inTask = (script: string) => ['exec', 'shop_web.1', 'sh', '-c', script]
  const statusAfter = async (file: string, change: () => Promise<unknown>) => {
    const exec = begin(
      DOCKER,
      '--context',
      'ci0',
      ...inTask(`: >${file}; while [ -e ${file} ]; do sleep 1; done; exit 3`),
    )
    await ok(m1, ...inTask(`until [ -e ${file} ]; do sleep 1; done`))
    await change()
    return (await exec.done).status
  }
  const gain = async () => {
    await admin('user', 'update', 'ci', '--stack', 'shop', '--stack', 'blog')
    await ok(m1, ...inTask('sleep 1; rm /gain'))
  }
  t.is(await statusAfter('/gain', gain), 3)
  t.is(await statusAfter('/loss', () => admin('user', 'update', 'ci', '--stack', 'shop')), 1)
})

test.serial("shoal refuses another team's stack instead of finding nothing in it", async (t) => {
  for (const verb of ['rm', 'ps', 'services']) {
    const { status, stderr } = await client(SHOAL, '--context', 'ci0', 'stack', verb, 'bank')
    t.is(status, 1)
    t.regex(stderr, /stack bank does not belong to the stacks of user ci/)
  }
})

test.serial('a container reaches the discovery socket again after a restart of the daemon', async (t) => {
  const mount = `${m2.execRoot}/discovery:/run/discovery:ro`
  const id = await ok(m2, 'run', '-d', '--stop-signal', 'KILL', '-v', mount, image, 'sleep', '1d')
  const socket = `/proc/${await ok(m2, 'inspect', '-f', '{{.State.Pid}}', id)}/root/run/discovery/discovery.sock`
  await l.stopDaemon(m2)
  await l.startDaemon(m2)
  const inspected = await until('it answers', 60, () => call(socket, 'GET', '/containers/shop_web.1/json'))
  t.regex(JSON.stringify(inspected), /"com.docker.stack.namespace":"shop"/)
  t.notRegex(JSON.stringify(inspected), /hunter2|sleep/)
  await until('there is a leader', 60, () => call(m2.socket, 'GET', '/services'))
})

test.serial('removing a user ends service logs --follow, and a restored backup does not bring it back', async (t) => {
  await admin('swarm', 'backup', 'swarm.backup')
  const follow = (program: string, ...args: string[]) =>
    until('logs are followed', 60, async () => {
      const logs = begin(program, '--context', 'ann', ...args, '--follow')
      const line = new Promise<string>((done) => logs.running.stdout!.once('data', (b) => done(String(b))))
      return (await Promise.race([line, logs.done.then(() => '')])) !== '' && logs
    })
  const follower = await follow(DOCKER, 'service', 'logs', 'shop_web')
  const ofStack = await follow(SHOAL, 'stack', 'logs', 'shop')
  await admin('user', 'rm', 'ann')
  t.regex((await ofStack.done).stderr, /certificate was revoked|your user's rights have changed/)
  t.not((await follower.done).status, 128, 'it was not killed by the timeout')
  t.regex((await client(DOCKER, '--context', 'ann', 'service', 'ls')).stderr, /certificate was revoked/)
  await output(DOCKER, '--context', 'ci0', 'stack', 'rm', 'shop')
  t.is(await ok(m1, 'stack', 'ls', '--format', '{{.Name}}'), 'bank')

  await admin('swarm', 'restore', '--force', '--advertise-addr', m1.address, 'swarm.backup')
  await until('ann is refused', 60, async () =>
    /restored from a backup/.test((await client(DOCKER, '--context', 'ann', 'service', 'ls')).stderr),
  )
  await admin('user', 'update', 'ci', '--enable')
  t.is(await output(DOCKER, '--context', 'ci0', 'service', 'ls', '--format', '{{.Name}}'), 'shop_web')
})
