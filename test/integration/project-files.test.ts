// Project files on a real swarm: a deployer sends them, a worker mounts them, and every manager keeps them.
// Later deploys are in test/simulation/cluster/projects/variants.test.ts.
import { chmodSync, mkdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { ProjectFilesJson } from '../../src/common/rules/project-files.js'
import { SHOAL } from '../../src/lab/index.js'
import { ComposeFolder } from './compose-kit.js'
import { call, type Lab, type LabHost, lab, ok, running, swarm, tasks, until, webImage } from './support.js'

let l: Lab
let m1: LabHost
let m2: LabHost
let folder: ComposeFolder
let image: string

/** Runs a command over TCP. The managers' addresses exist only in the lab's network. */
async function asDeployer(...args: string[]): Promise<string> {
  const command = [`--net=/run/netns/${m1.netns}`, SHOAL, '--config', 'client', '--context', 'ci', ...args]
  const { status, stdout, stderr } = await folder.startWith('nsenter', command).end
  if (status !== 0) throw new Error(`shoal ${args.join(' ')}: ${status}: ${stderr}`)
  return stdout
}

const deploy = (): Promise<string> => asDeployer('deploy', '-p', 'shop')
const taskOf = async (service: string) => (await running(m1, `shop_${service}`, 1, 20))[0]!
const pathIn = async (service: string, path: string): Promise<string> =>
  `/proc/${(await taskOf(service)).Status.ContainerStatus!.PID}/root${path}`
const read = async (service: string, path: string): Promise<string> => readFileSync(await pathIn(service, path), 'utf8')
const storedOn = async (host: LabHost): Promise<number> =>
  (await call<object[]>(host.socket, 'GET', '/images/json')).filter((i) =>
    JSON.stringify(i).includes('/project-files/'),
  ).length

test.before(async (t) => {
  t.timeout(240_000)
  l = await lab('pfiles', '10.92.183', 2, 1)
  m1 = l.host('m1')
  m2 = l.host('m2')
  folder = new ComposeFolder(m1, { DOCKER_CONFIG: '/nonexistent' })
  image = await webImage(l, m1)
  await swarm(l)
  await folder.shoal('access', 'enable', '--name', m1.address)
  await folder.shoal('user', 'create', 'ci', '--role', 'deployer', '--stack', 'shop', '--output', 'ci.context')
  await folder.shoal('--config', 'client', 'context', 'import', 'ci', 'ci.context')
  const service = (mount: string) => ({
    image,
    stop_signal: 'SIGKILL',
    restart: 'always',
    volumes: [mount],
    deploy: { placement: { constraints: ['node.role==worker'] }, update_config: { monitor: '100ms' } },
  })
  const services = { web: service('./pages:/pages:ro'), app: service('./app.conf:/etc/app.conf:ro') }
  folder.write('compose.yaml', JSON.stringify({ services }))
  mkdirSync(join(folder.path, 'pages'), 0o750)
  folder.write('pages/index.html', 'welcome')
  folder.write('app.conf', 'release 1')
  chmodSync(join(folder.path, 'app.conf'), 0o755)
})

test.after.always(async () => {
  folder?.remove()
  await l?.down()
})

test.serial("a deployer's files reach a worker and the second manager", async (t) => {
  t.regex(await deploy(), /^Mount web .\/pages:\/pages {2}project files, 7B to send$/m)
  t.is(await storedOn(m2), 2)
  t.is(await read('web', '/pages/index.html'), 'welcome')
  t.is(statSync(await pathIn('web', '/pages')).mode & 0o777, 0o750)
  t.is(await read('app', '/etc/app.conf'), 'release 1')
  t.is(statSync(await pathIn('app', '/etc/app.conf')).mode & 0o777, 0o755)
})

test.serial('a service outside the stack cannot mount the files, and the audit log lacks their checksum', async (t) => {
  const { Files } = await call<{ Files: ProjectFilesJson[] }>(m1.socket, 'GET', '/shoal/stacks/shop/files')
  const mount = `type=image,src=stack.shoal/blog/copy@${Files[0]!.Reference.split('@')[1]},dst=/files`
  await ok(m1, 'service', 'create', '-d', '--name', 'blog', '--restart-condition', 'none', '--mount', mount, image)
  t.regex(
    await until('the task is rejected', 60, async () => (await tasks(m1, 'blog'))[0]?.Status.Err),
    /project files of another stack/,
  )
  const audit = JSON.stringify(await call(m1.socket, 'GET', '/shoal/audit'))
  t.true(audit.includes('stack files upload'))
  t.false(audit.includes(Files[0]!.Checksum))
})
