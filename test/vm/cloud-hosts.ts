// The rented servers of `npm run soak -- readme`.
import { readFileSync } from 'node:fs'
import { netnsPath } from '../../src/lab/kernel.js'
import { type CloudHost, type CloudNetwork, HOSTS, ROUTER_NETNS, SERVICES } from './cloud-network.js'
import type { Laptop } from './laptop.js'
import { Machine, type MachineOptions } from './machine.js'
import { UML } from './uml.js'

/** The limit for a boot, or for a command on a host. */
export const HOST_SECONDS = 1800
/** The start of a request to a host's own daemon. The path follows it. */
export const API = 'curl -fsS --unix-socket /run/shoal/shoal.sock http://localhost'

/** Replaces the content of `machines` with fresh hosts, in the order of HOSTS. */
export async function bootHosts(network: CloudNetwork, laptop: Laptop, machines: Machine[]): Promise<void> {
  for (const machine of machines.splice(0)) await machine.close()
  await laptop.createUser()
  const booted = await Promise.all(HOSTS.map((host) => bootHost(host, network, laptop, machines)))
  // The machines were added in the order in which they came up.
  machines.splice(0, HOSTS.length, ...booted)
}

/** Boots a fresh host that accepts the laptop's SSH key, and adds it to `machines`. */
export async function bootHost(
  host: CloudHost,
  network: CloudNetwork,
  laptop: Laptop,
  machines: Machine[],
): Promise<Machine> {
  const machine = await Machine.boot({
    ...(network.isUml ? { kernel: UML, hostfs: network.backups } : emulated(host)),
    root: `${host.suite}-server`,
    cpus: 1,
    tap: { netns: netnsPath(ROUTER_NETNS), name: host.name },
    bootSeconds: HOST_SECONDS,
  })
  machines.push(machine)
  await machine.ok(provisionScript(host, laptop.publicKey(), network), HOST_SECONDS)
  return machine
}

/** Debian's own kernel with less to emulate: no AVX, no zeroing of kernel allocations, and the same addresses in each process. */
const emulated = (host: CloudHost): Omit<MachineOptions, 'root'> => ({
  kernel: host.suite,
  emulatedCpu: 'Westmere',
  kernelParameters: 'init_on_alloc=0 norandmaps',
})

/** The script that configures a host as a provider does, and mounts the shared directory that the README asks for. */
const provisionScript = (host: CloudHost, publicKey: string, network: CloudNetwork): string => `set -e
echo ${host.name} | tee /etc/hostname >/proc/sys/kernel/hostname
printf '127.0.0.1 localhost\\n127.0.1.1 ${host.name}\\n' >/etc/hosts
echo 'nameserver ${SERVICES}' >/etc/resolv.conf
echo 'deb [trusted=yes] http://${SERVICES}/${host.suite} ./' >/etc/apt/sources.list
mkdir -p /root/.ssh /mnt/backups
echo '${publicKey}' >/root/.ssh/authorized_keys
echo '${readFileSync(network.webhookCertificate, 'utf8')}' >>/etc/ssl/certs/ca-certificates.crt
rm /etc/systemd/network/*
printf '[Match]\\nName=eth0\\n[Network]\\nAddress=${host.privateAddress}/24\\nGateway=${host.gateway}\\nIPv6AcceptRA=no\\n' >/etc/systemd/network/eth0.network
networkctl reload
until ip route | grep -q default; do sleep 1; done
mount ${network.isUml ? '-t hostfs none' : `-t nfs4 -o vers=4.1,addr=${SERVICES} ${SERVICES}:/backups`} /mnt/backups
systemctl start ssh
echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/unsafe-io
# A pause of the machine would look like a hung service.
systemctl service-watchdogs no`

/**
 * Sets the heartbeat period to 30 s and Raft's election timeout to 20 s. Three emulated managers on two cores keep no
 * leader with the default of 1 s.
 */
export async function lengthenTimeouts(laptop: Laptop, manager: Machine): Promise<void> {
  await laptop.run('shoal swarm update --dispatcher-heartbeat 30s')
  const { Spec, Version } = JSON.parse(await manager.ok(`${API}/swarm`))
  const spec = JSON.stringify({ ...Spec, Raft: { ...Spec.Raft, HeartbeatTick: 5, ElectionTick: 200 } })
  await manager.ok(`${API}/swarm/update?version=${Version.Index} --json '${spec}'`)
  await applyRaftSettings([manager])
}

/** Restarts the managers' daemons, since they read the election timeout only at the start. */
export async function applyRaftSettings(managers: Machine[]): Promise<void> {
  const onAll = (script: string): Promise<unknown> => Promise.all(managers.map((m) => m.ok(script, HOST_SECONDS)))
  await onAll(`until grep -q '"electionTick":200' /var/lib/shoal/swarm/raft-settings.json; do sleep 5; done`)
  await onAll(`systemctl restart shoald && until ${API}/swarm 2>/dev/null; do sleep 5; done`)
}
