// npm run soak -- swarm-generated [--containerd] [--others CHECKOUT] [FIRST_SEED [COUNT]]
// Imports generated swarms of the dockerd on the PATH, and reverts. Every task has to find its own marker files after each.
import assert from 'node:assert/strict'
import { setTimeout } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { until } from '../support/until.js'
import { BIND_ROOT, type GeneratedSwarm, generateSwarm } from './swarm-generator.js'
import { inNamespaces, install, type LabHost, REGISTRY, startHosts } from './swarm-lab.js'

const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: { containerd: { type: 'boolean' }, others: { type: 'string' }, inside: { type: 'string' } },
})
const [firstSeed = 1, count = 20] = positionals.map(Number)
const IMAGE = `${REGISTRY}/busybox:1`
const TIMEOUT_MS = 120_000
const WAIT = `--wait-timeout ${TIMEOUT_MS / 1000}`
const TASKS = 'docker service ps --no-trunc $(docker service ls -q)'

type Hosts = readonly [LabHost, LabHost, LabHost]

const say = (text: string): void => console.log(`[${process.uptime().toFixed(0)}s] ${text}`)
const eventually = (what: string, check: () => Promise<boolean>) =>
  until(what, () => setTimeout(1000).then(check), TIMEOUT_MS)

async function onAll(hosts: Hosts, script: string): Promise<string[]> {
  const outputs = await Promise.all(hosts.map((host) => host.ok(script)))
  return outputs.flatMap((output) => output.split('\n').filter(Boolean)).sort()
}

/** Runs a script for each running task of either engine, with its root directory and "SERVICE.SLOT" or "SERVICE.HOST". */
const inTasks = (hosts: Hosts, script: string): Promise<string[]> =>
  onAll(
    hosts,
    `docker ps -q | xargs -r docker inspect -f '{{.State.Pid}} {{.Name}}' | while read pid name; do
      root=/proc/$pid/root; task=$(echo $name | sed -E "s,^/,,; s/[.][^.]*$//; s/[.][a-z0-9]{25}$/.$(hostname)/"); ${script}
    done`,
  )

const writeMarkers = (hosts: Hosts, text: string) =>
  inTasks(hosts, `[ ! -d $root/data ] || echo ${text} >>$root/data/$task`)
const readMarkers = (hosts: Hosts) =>
  inTasks(hosts, 'case $task in anonymous*) echo $task ;; *) echo $task $(cat $root/data/$task 2>/dev/null) ;; esac')
const readRuns = (hosts: Hosts) => onAll(hosts, `cat ${BIND_ROOT}/*/runs 2>/dev/null || true`)

/** What has to be the same in either engine. */
const observe = async (hosts: Hosts) => ({
  markers: await readMarkers(hosts),
  runs: await readRuns(hosts),
  nodes: await hosts[0].ok(`docker node inspect -f '{{.Spec.Availability}} {{len .Spec.Labels}}' h1 h2 h3`),
})

async function deploy(hosts: Hosts, { services, historyLimit, drained, paused }: GeneratedSwarm): Promise<void> {
  const [h1] = hosts
  const converged = () =>
    eventually("Docker's tasks run", async () => {
      const tasks = await h1.ok(`${TASKS} --format '{{.Name}} {{.DesiredState}} {{.CurrentState}} {{.Error}}'`)
      const isDone = (line: string) =>
        /^(cron|job)/.test(line)
          ? line.split(' ')[2] === 'Complete'
          : /Running Running|Shutdown Shutdown|max replicas/.test(line)
      return services.every(({ name }) => tasks.includes(name)) && tasks.split('\n').every(isDone)
    })
  await onAll(hosts, `mkdir -p ${services.map(({ name }) => `${BIND_ROOT}/${name}`).join(' ')}`)
  await h1.ok(`docker swarm update --task-history-limit ${historyLimit}`)
  for (const { name } of hosts)
    await h1.ok(`docker node update --availability ${name === drained ? 'drain' : 'active'} ${name}`)
  for (const { name, flags, runsOnce } of services) {
    const command = runsOnce ? `sh -c 'echo ${name} >>/data/runs'` : 'sleep 1d'
    await h1.ok(
      `docker service create -d --name ${name} --network host --stop-grace-period 1s ${flags} ${IMAGE} ${command}`,
    )
  }
  await converged()
  for (const { name, updates } of services)
    for (const update of updates) {
      await h1.ok(`docker service update -d ${update} ${name}`)
      await converged()
    }
  if (paused) await h1.ok(`docker node update --availability pause ${paused}`)
}

/** Resolves with whether the plan has refused. The swarm is then imported with the option that the plan names. */
async function importSwarm(hosts: Hosts, swarm: GeneratedSwarm): Promise<boolean> {
  const [h1] = hosts
  const [anonymous, cron, agent] = ['anonymous', 'cron', 'agent'].map(
    (kind) => swarm.services.find((s) => s.kind === kind)?.name,
  )
  const readSpecs = async () =>
    JSON.parse(await h1.ok('docker service inspect $(docker service ls -q)')).map(({ Spec }: { Spec: object }) => Spec)
  await deploy(hosts, swarm)
  say('deployed')
  const specs = await readSpecs()
  await writeMarkers(hosts, 'docker')
  const inDocker = await observe(hosts)
  for (const line of inDocker.markers) assert.match(line, /^(anonymous|agent)|^\S+ docker$/)
  const plan = await h1.run('shoal migrate swarm plan')
  assert.equal(plan.status, anonymous ? 1 : 0, plan.output)
  if (anonymous) {
    // The refusal is justified if the path that it names has the task's file. `prepare` fails on any other problem.
    const [, node, path] =
      /on (h\d) has [\d.]+kB in an anonymous volume at \/data \((.+?)\)/.exec(plan.output) ?? assert.fail(plan.output)
    assert.equal(await hosts.find(({ name }) => name === node)!.ok(`cat ${path}/${anonymous}.1`), 'docker')
  }
  const option = anonymous ? `--renew-anon-volumes ${anonymous}` : ''

  await h1.ok(`shoal migrate swarm prepare ${option}; shoal migrate swarm switch ${option} ${WAIT}`)
  assert.deepEqual(await observe(hosts), inDocker)
  say(`switched: ${inDocker.markers.map((line) => line.split(' ')[0]).join(' ')}`)
  if (agent)
    assert.equal(
      (await inTasks(hosts, '[ ! $root/var/lib/docker/volumes -ef /var/lib/shoal/volumes ] || echo $task')).length,
      1,
    )
  if (cron) {
    await h1.ok(`docker service update -d --force ${cron}`)
    await eventually(
      `${cron} runs again`,
      async () =>
        (await readRuns(hosts)).length > inDocker.runs.length && !(await readMarkers(hosts)).join().includes(cron),
    )
  }
  await writeMarkers(hosts, 'shoal')
  const inShoal = await observe(hosts)

  await h1.ok(`shoal migrate swarm revert --copy-volumes ${WAIT}`)
  assert.deepEqual(await observe(hosts), inShoal)
  // Only a forced update starts the tasks that Docker's restart policy leaves stopped.
  for (const { Name, TaskTemplate } of specs) {
    const { flags, runsOnce } = swarm.services.find(({ name }) => name === Name)!
    if (!runsOnce && /--restart-condition (none|on-failure)/.test(flags)) TaskTemplate.ForceUpdate++
  }
  assert.deepEqual(await readSpecs(), specs)
  await h1.ok('docker service rm $(docker service ls -q)')
  // dockerd forgets the exited container of a task that has left the history just before dockerd was stopped.
  const list = 'docker ps -aq -f label=com.docker.swarm.task.id'
  const remove = `${list} -f status=exited | xargs -r docker rm -v >/dev/null 2>&1 || true`
  await eventually('the tasks are removed', async () => (await onAll(hosts, `${remove}; ${list}`)).length === 0)
  if (anonymous)
    assert.deepEqual(await onAll(hosts, `cat /var/lib/*/volumes/*/_data/${anonymous}.1 2>/dev/null || true`), [
      'docker',
      'shoal',
    ])
  return plan.status !== 0
}

await inNamespaces(flags.inside, async (work) => {
  const hosts = await startHosts(work, flags)
  const [h1, ...workers] = hosts
  say(await h1.ok(`docker info -f 'dockerd {{.ServerVersion}} with {{.Driver}}'`))
  await h1.ok(`docker swarm init --advertise-addr ${h1.address} --dispatcher-heartbeat 20s
    cd "$(mktemp -d -p /run)"; mkdir bin; cp /bin/busybox bin; bin/busybox --install bin
    tar -c . | docker import - ${IMAGE}; docker push -q ${IMAGE}`)
  const token = await h1.ok('docker swarm join-token -q worker')
  for (const host of workers) await host.ok(`docker swarm join --token ${token} ${h1.address}:2377`)
  await install([h1])
  await install(workers, flags.others)
  let refused = 0
  for (let seed = firstSeed; seed < firstSeed + count; seed++) {
    const swarm = generateSwarm(seed)
    const wasRefused = await importSwarm(hosts, swarm).catch(async (caught: unknown) => {
      console.log(`seed ${seed}`, swarm, (await h1.run(`timeout 10 ${TASKS}`)).output)
      throw caught
    })
    refused += Number(wasRefused)
    say(`seed ${seed} passed${wasRefused ? ', after a refusal by plan' : ''}`)
  }
  say(`${count - refused} swarms were imported, and ${refused} were refused by plan and imported with its option`)
})
