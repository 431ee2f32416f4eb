// npm run bench -- data-path [ROUNDS [SECONDS]]: one TCP stream between containers of a swarm with --data-path wireguard,
// beside one through a plain WireGuard tunnel between the same two hosts. Both use the kernel's WireGuard, or else wireguard-go.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { netnsPath } from '../build/src/lab/kernel.js'
import { generateKey } from '../build/src/overlay/encryption/wireguard-keys.js'
import { call, docker, header, image, median, SHOALD, until, withLab } from './lib.mjs'
import { end, gigabits, ratio, serve, withLock } from './network/traffic.mjs'

const [rounds = 12, seconds = 3] = process.argv.slice(2).map(Number)
const PORT = 51820
/** That of Shoal's tunnels on a path of 1500 bytes. */
const TUNNEL_MTU = 1440
const tunnelAddress = (i) => `10.251.0.${i + 1}`

/** Returns which WireGuard it uses. */
async function plainTunnel(lab) {
  const { hosts, dir } = lab.plan
  const keys = hosts.map(() => generateKey())
  let backend = "the kernel's WireGuard"
  for (const [i, host] of hosts.entries()) {
    const on = (script) => lab.inNetns(host.netns, ['sh', '-ec', script])
    const [link, keyFile] = [`bdp-plain${i}`, join(dir, `plain${i}.key`)]
    writeFileSync(keyFile, keys[i].secret, { mode: 0o600 })
    await on(`ip link add ${link} type wireguard`).catch(() => {
      backend = 'wireguard-go'
      return on(`wireguard-go ${link} >/dev/null 2>&1`) // it ends with its interface
    })
    const peer = `peer ${keys[1 - i].public} allowed-ips ${tunnelAddress(1 - i)} endpoint ${hosts[1 - i].address}:${PORT}`
    await on(`wg set ${link} private-key /dev/stdin listen-port ${PORT} ${peer} <${keyFile}
      ip address add ${tunnelAddress(i)}/24 dev ${link}; ip link set ${link} mtu ${TUNNEL_MTU} up`)
  }
  return backend
}

/** A container on each host, with its network namespace and address. */
async function containers(lab) {
  const [manager, worker] = lab.plan.hosts
  const own = (host) => ({ ListenAddr: '0.0.0.0:2377', AdvertiseAddr: host.address })
  await call(manager.socket, 'POST', '/swarm/init', { body: { ...own(manager), DataPath: 'wireguard' } })
  const token = docker(manager, 'swarm', 'join-token', '-q', 'worker')
  docker(worker, 'swarm', 'join', '--advertise-addr', worker.address, '--token', token, `${manager.address}:2377`)
  docker(manager, 'network', 'create', '--driver', 'overlay', '--attachable', 'bench')
  const web = await image(lab, manager)
  return lab.plan.hosts.map((host) => {
    docker(host, 'run', '--detach', '--name', 'end', '--network', 'bench', web)
    const [{ State, NetworkSettings }] = JSON.parse(docker(host, 'inspect', 'end'))
    return { netns: `/proc/${State.Pid}/ns/net`, address: NetworkSettings.Networks.bench.IPAddress }
  })
}

header('WireGuard data path')
await withLab({ name: 'bdp', subnet: '10.97.4', workers: 1, engine: SHOALD }, async (lab) => {
  const hosts = lab.plan.hosts.map((host) => netnsPath(host.netns))
  try {
    const [client, server] = await containers(lab)
    console.log(`with ${await plainTunnel(lab)}; ${rounds} rounds of ${seconds} s`)
    await serve(server.netns)
    await serve(hosts[1])
    await until('the containers reach each other', 60, () => gigabits(client.netns, server.address, 100))
    const { shoal, plain } = await withLock(rounds, {
      shoal: () => gigabits(client.netns, server.address, seconds * 1000),
      plain: () => gigabits(hosts[0], tunnelAddress(1), seconds * 1000),
    })
    const { mean, low, high } = ratio(shoal, plain)
    console.log(`between containers    ${median(shoal).toFixed(2)} Gbit/s`)
    console.log(`plain tunnel          ${median(plain).toFixed(2)} Gbit/s`)
    console.log(`ratio                 ${mean.toFixed(2)} (95 %: ${low.toFixed(2)} to ${high.toFixed(2)})`)
  } finally {
    await end()
    for (const [i, host] of lab.plan.hosts.entries())
      await lab.inNetns(host.netns, ['ip', 'link', 'delete', `bdp-plain${i}`]).catch(() => {}) // it was never created
  }
})
