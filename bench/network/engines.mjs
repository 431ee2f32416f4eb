// Real engines: two hosts each, ours and dockerd's beside it.
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { docker, image, swarm, until, withEngines } from '../lib.mjs'
import { withBareHosts } from './bare.mjs'
import { answersASecond, compare, gigabits, list, PORT, serve, withLock } from './traffic.mjs'

/** One stream, ms. */
const STREAM_MS = 500
const NAMES_MS = 300

const hostNs = (h) => `/run/netns/${h.netns}`
const ip = (h, ...args) => execFileSync('nsenter', [`--net=${hostNs(h)}`, 'ip', ...args])
const inspect = (h, container, format) => docker(h, 'inspect', '-f', format, container)
const netnsOf = (h, container) => `/proc/${inspect(h, container, '{{.State.Pid}}')}/ns/net`
const addressOf = (h, container, network) =>
  inspect(h, container, `{{(index .NetworkSettings.Networks "${network}").IPAddress}}`)

/** A container that only gives a namespace. */
const idle = (h, e, name, network, ...more) =>
  docker(h, 'run', '-d', '--name', name, '--network', network, ...more, e.image, 'sleep', '1d')

/** Both hosts of an engine in one swarm, with the image on each. */
async function prepare(e) {
  ;[e.host, e.other] = e.lab.plan.hosts
  await swarm(e.lab)
  e.image = await image(e.lab, e.host)
  docker(e.other, 'pull', '-q', e.image)
}

/** From a container of the second host to one of the first, on an overlay network of that name. */
async function across(e, network, ...options) {
  docker(e.host, 'network', 'create', '-d', 'overlay', '--attachable', ...options, network)
  idle(e.host, e, `${network}-server`, network)
  idle(e.other, e, `${network}-client`, network)
  await serve(netnsOf(e.host, `${network}-server`))
  const from = netnsOf(e.other, `${network}-client`)
  const to = addressOf(e.host, `${network}-server`, network)
  return () => gigabits(from, to, STREAM_MS)
}

/** A VXLAN device on each host, as one would make it by hand. */
async function byHand({ host, other }) {
  for (const [h, peer, own] of [
    [host, other, '172.31.77.1'],
    [other, host, '172.31.77.2'],
  ]) {
    ip(
      h,
      ...[
        'link',
        'add',
        'vxh',
        'type',
        'vxlan',
        'id',
        '777',
        'dstport',
        '4799',
        'local',
        h.address,
        'remote',
        peer.address,
      ],
    )
    ip(h, 'addr', 'add', `${own}/24`, 'dev', 'vxh')
    ip(h, 'link', 'set', 'vxh', 'up')
  }
  return () => gigabits(hostNs(other), '172.31.77.1', STREAM_MS)
}

/**
 * A service's virtual address and its task's own one, from one client; its published port on the host that has no task of it; and what one
 * translation takes by itself: another client with nothing but a rule made by hand, with and without use of it.
 */
async function service(e) {
  docker(
    ...[
      e.host,
      'service',
      'create',
      '-d',
      '--name',
      'svc',
      '--network',
      'ov',
      '--constraint',
      `node.hostname==${e.host.name}`,
    ],
    ...['-p', `${PORT}:${PORT}`, e.image, 'sleep', '1d'],
  )
  const id = await until('the task runs', 60, async () => docker(e.host, 'ps', '-q', '--filter', 'name=svc'))
  await serve(netnsOf(e.host, id))
  const vip = docker(
    ...[e.host, 'service', 'inspect', '-f', '{{range .Endpoint.VirtualIPs}}{{.Addr}} {{end}}', 'svc'],
  ).split(' ')
  const network = docker(e.host, 'network', 'inspect', '-f', '{{(index .IPAM.Config 0).Subnet}}', 'ov')
  const address = vip.find((v) => v.startsWith(network.replace(/\d+\/\d+$/, ''))).split('/')[0]
  const task = addressOf(e.host, id, 'ov')
  const client = netnsOf(e.other, 'ov-client')
  idle(e.other, e, 'ov-bare', 'ov')
  const bare = netnsOf(e.other, 'ov-bare')
  // An address that no service has.
  const free = network.replace(/\d+\/\d+$/, '251')
  const rule = `table ip bare { chain out { type nat hook output priority -100; ip daddr ${free} dnat to ${task}; }; }`
  for (const text of ['flush ruleset', rule]) execFileSync('nsenter', [`--net=${bare}`, 'nft', text])
  return {
    'virtual address': () => gigabits(client, address, STREAM_MS),
    'the same task directly': () => gigabits(client, task, STREAM_MS),
    'translated by hand': () => gigabits(bare, free, STREAM_MS),
    'the same, directly': () => gigabits(bare, task, STREAM_MS),
    mesh: () => gigabits(`/run/netns/${e.lab.plan.switchNetns}`, e.other.address, STREAM_MS),
  }
}

export async function paths(pairs) {
  await withEngines({ managers: 1, workers: 1 }, async (engines) => {
    const [ours, theirs] = engines
    await prepare(ours)
    await serve(hostNs(ours.host))
    const measures = {
      'host to host': () => gigabits(hostNs(ours.other), ours.host.address, STREAM_MS),
      'VXLAN by hand': await byHand(ours),
      overlay: await across(ours, 'ov'),
      ...(await service(ours)),
      'encrypted overlay': await across(ours, 'secret', '--opt', 'encrypted'),
    }
    if (theirs) {
      await prepare(theirs)
      await serve(hostNs(theirs.host))
      measures["dockerd's host to host"] = () => gigabits(hostNs(theirs.other), theirs.host.address, STREAM_MS)
      measures["dockerd's overlay"] = await across(theirs, 'ov')
    }
    const figures = await withBareHosts(STREAM_MS, (bare) => withLock(pairs, { ...measures, ...bare }))
    list(figures, 'Gbit/s')
    compare(figures, 'overlay / VXLAN by hand', ['overlay', 'VXLAN by hand'], 1)
    compare(figures, 'overlay / host to host', ['overlay', 'host to host'])
    // What an engine's rules cost the host's own traffic.
    compare(figures, "host to host / dockerd's", ['host to host', "dockerd's host to host"], 0.98)
    compare(figures, 'only routed / host to host, bare', ['their containers, only routed', 'bare host to host'])
    compare(figures, 'virtual address / direct', ['virtual address', 'the same task directly'], 0.95)
    compare(figures, 'translated by hand / direct', ['translated by hand', 'the same, directly'])
    compare(figures, 'mesh / host to host', ['mesh', 'host to host'])
    compare(figures, 'encrypted overlay / overlay', ['encrypted overlay', 'overlay'])
    compare(figures, "overlay / dockerd's overlay", ['overlay', "dockerd's overlay"], 1)
  })
}

/** From outside to a published port of the host that has no task. dockerd takes part where the kernel has IPVS. */
export async function mesh(pairs) {
  await withEngines({ managers: 1, workers: 1 }, async (engines) => {
    const measures = {}
    for (const e of engines.filter(({ name }) => name === 'shoal' || existsSync('/proc/net/ip_vs'))) {
      await prepare(e)
      const flags = ['--name', 'svc', '--constraint', `node.hostname==${e.host.name}`, '-p', `${PORT}:${PORT}`]
      docker(e.host, 'service', 'create', '-d', ...flags, e.image, 'sleep', '1d')
      const id = await until('the task runs', 180, async () => docker(e.host, 'ps', '-q', '--filter', 'name=svc'))
      await serve(netnsOf(e.host, id))
      const send = () => gigabits(`/run/netns/${e.lab.plan.switchNetns}`, e.other.address, 2 * STREAM_MS)
      await until('the published port answers', 120, send)
      measures[`mesh of ${e.name}`] = send
    }
    const figures = await withLock(pairs, measures)
    list(figures, 'Gbit/s')
    compare(figures, "mesh / dockerd's", Object.keys(figures), 1)
  })
}

export async function bridges(pairs) {
  await onOneHost(async (engines) => {
    const measures = {}
    for (const e of engines) {
      idle(e.host, e, 'server', 'own')
      await serve(netnsOf(e.host, 'server'))
      const [from, to] = [netnsOf(e.host, 'client'), addressOf(e.host, 'server', 'own')]
      measures[`bridge of ${e.name}`] = () => gigabits(from, to, STREAM_MS)
    }
    const figures = await withLock(pairs, measures)
    list(figures, 'Gbit/s')
    compare(figures, "container to container / dockerd's", Object.keys(figures), 1)
  })
}

export async function names(pairs) {
  await onOneHost(async (engines) => {
    const measures = {}
    for (const e of engines) {
      const from = netnsOf(e.host, 'client')
      measures[`names by ${e.name}`] = () => answersASecond(from, 'client', NAMES_MS)
    }
    const figures = await withLock(pairs, measures)
    list(figures, 'answers/s', 0)
    compare(figures, "names answered / dockerd's", Object.keys(figures), 2)
  })
}

/** Each engine with a container `client` on a bridge network `own`. */
const onOneHost = (fn) =>
  withEngines({ managers: 1, workers: 0 }, async (engines) => {
    for (const e of engines) {
      e.host = e.lab.plan.hosts[0]
      e.image = await image(e.lab, e.host)
      docker(e.host, 'network', 'create', 'own')
      idle(e.host, e, 'client', 'own')
    }
    await fn(engines)
  })
