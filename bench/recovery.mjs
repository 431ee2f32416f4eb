// npm run bench -- recovery [ROUNDS]: all hosts of a cluster with 3 managers, 2 workers and 50 tasks on overlay networks lose power.
// Measures from power-on until the services answer, ours and dockerd in turn. It uses the program as packages have it, or the daemon
// that SHOALD names. Services have host ports and no virtual IP, so that dockerd needs no IPVS.
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { netnsPath } from '../build/src/lab/kernel.js'
import { docker, header, image, row, running, swarm, withEngines, withPackagedDaemon } from './lib.mjs'

const rounds = Number(process.argv[2] ?? 3)
if (!Number.isInteger(rounds) || rounds < 1) throw new Error(`${process.argv[2]} is not a number of rounds`)
const PORTS = Array.from({ length: 10 }, (_, i) => 8000 + i)
const NETWORKS = 5

async function deploy(lab) {
  const { hosts } = lab.plan
  await swarm(lab)
  const web = await image(lab, hosts[0])
  for (let i = 0; i < NETWORKS; i++) docker(hosts[0], 'network', 'create', '-d', 'overlay', `net${i}`)
  for (const port of PORTS) {
    const flags = `--name web${port} --replicas ${hosts.length} --network net${port % NETWORKS} --endpoint-mode dnsrr`
    docker(hosts[0], 'service', 'create', '-d', ...flags.split(' '), '-p', `mode=host,published=${port},target=80`, web)
  }
}

async function powerOff(lab) {
  const { hosts } = lab.plan
  for (const port of PORTS) await running(hosts[0], `web${port}`, hosts.length, 300)
  await Promise.all(hosts.map((host) => lab.kill(host)))
}

/** Returns the seconds until all services have answered, and until all tasks have. */
async function powerOn(lab) {
  const { hosts, switchNetns } = lab.plan
  const urls = PORTS.map((port) => hosts.map(({ address }) => `http://${address}:${port}/`).join())
  const client = [`--net=${netnsPath(switchNetns)}`, process.execPath, 'bench/recovery/client.mjs', ...urls]
  const begunMs = Date.now()
  await lab.resume(hosts)
  const { stdout } = await promisify(execFile)('nsenter', client)
  return stdout.split(' ').map((ms) => (Number(ms) - begunMs) / 1000)
}

async function measure(engines) {
  const [services, tasks] = [0, 1].map(() => Object.fromEntries(engines.map(({ name }) => [name, []])))
  for (const { lab } of engines) {
    await deploy(lab)
    await powerOff(lab)
  }
  for (let round = 0; round < rounds; round++)
    for (const { name, lab } of engines) {
      const [servicesS, tasksS] = await powerOn(lab)
      services[name].push(servicesS)
      tasks[name].push(tasksS)
      await powerOff(lab)
    }
  row('all services answer', services, 's')
  row('all tasks answer', tasks, 's')
}

header(`recovery after a power failure, ${rounds} rounds in turn`)
await withPackagedDaemon((shoald) =>
  withEngines({ managers: 3, workers: 2 }, measure, { lab: 'br', net: '10.84', shoald }),
)
