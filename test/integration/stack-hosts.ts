// One file: a project on one host, then a stack of the cluster, which loses a host and goes on.
import type { ComposeFolder } from './compose-kit.js'
import { type Lab, type LabHost, nodes, ok, type TaskJson, tasks, until } from './support.js'

const PORT = 18099
const RUNS = 'command: [sh, -c, "trap exit TERM; sleep 1d & wait"]'
const shop = (image: string, page: string, replicas: number): string => `services:
  front:
    image: ${image}
    environment: {PAGE: ${page}}
    command: [sh, -c, 'mkdir -p /www && echo "$$PAGE" > /www/index.html && exec httpd -f -p 80 -h /www']
    stop_grace_period: 1s
    ports: ["${PORT}:80"]
    depends_on: {prepare: {condition: service_completed_successfully}, worker: {condition: service_started}}
    deploy: {update_config: {monitor: 200ms}}
  prepare: {image: "${image}", command: ["true"]}
  worker:
    image: ${image}
    ${RUNS}
    deploy: {replicas: ${replicas}, update_config: {monitor: 200ms}}
`

/** `victim` loses its power while it runs a part of the stack. */
export async function loseHost(l: Lab, folder: ComposeFolder, image: string, victim: LabHost): Promise<void> {
  const { host } = folder
  const page = (at: LabHost): Promise<string> =>
    l.inNetns(at.netns, ['curl', '-fsS', '-m', '5', `http://${at.address}:${PORT}/`])
  const shows = (at: LabHost, text: string): Promise<boolean> =>
    until(`${at.name} shows ${text}`, 60, async () => (await page(at)).trim() === text)

  // One on each host.
  const replicas = l.plan.hosts.length
  folder.write('shop.yaml', shop(image, 'one', replicas))
  await folder.shoal('compose', '-f', 'shop.yaml', '-p', 'shop', 'up', '-d')
  await shows(host, 'one')
  await folder.shoal('compose', '-f', 'shop.yaml', '-p', 'shop', 'down')

  const deploy = (...more: string[]): Promise<string> =>
    folder.shoal('stack', 'deploy', '-c', 'shop.yaml', ...more, 'shop')
  await deploy()
  await shows(victim, 'one')
  const lost = (await nodes(host)).find((n) => n.Description.Hostname === victim.name)!.ID
  const running = async (): Promise<TaskJson[]> =>
    (await tasks(host, 'shop_worker')).filter((x) => x.DesiredState === 'running' && x.Status.State === 'running')
  if (!(await running()).some((x) => x.NodeID === lost)) throw new Error(`no task runs on ${victim.name}`)

  await l.kill(victim)
  await until('all tasks run on the others', 90, async () => {
    const all = await running()
    return all.length === replicas && all.every((x) => x.NodeID !== lost)
  })
  await shows(host, 'one')
  const plan = await deploy('--dry-run')
  if (!plan.split('\n').every((line) => line.endsWith('  Keep')))
    throw new Error(`there is something to do after the loss: ${plan}`)
  folder.write('shop.yaml', shop(image, 'two', replicas))
  await deploy()
  await shows(host, 'two')

  await l.start(victim)
  const isBack = async (): Promise<boolean> =>
    (await nodes(host)).some((n) => n.Description.Hostname === victim.name && n.Status.State === 'ready')
  await until(`${victim.name} is back`, 90, isBack)
  await folder.shoal('stack', 'rm', 'shop')
  const list = (flags: string): Promise<string> =>
    ok(host, 'ps', flags, '--filter', 'label=com.docker.stack.namespace=shop')
  const left = await list('-q')
  if (left !== '') throw new Error(`containers still run: ${left}`)
  await until('its containers are removed', 60, async () => (await list('-aq')) === '')
}
