// Three etcd members on loopback, with mutual TLS for clients and between members, as Shoal has.
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { mkdirSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { call, dial, load } from './client.mjs'

const BASE_PORT = 23900

const varint = (n) => {
  const b = []
  let rest = n
  for (; rest > 127; rest = Math.floor(rest / 128)) b.push((rest & 127) | 128)
  b.push(rest)
  return Buffer.from(b)
}
const field = (number, bytes) => Buffer.concat([varint((number << 3) | 2), varint(bytes.length), bytes])

/** [field number, value] of a message: integers and bytes are all that Status has. */
function fields(bytes) {
  const out = []
  let at = 0
  const read = () => {
    let value = 0n
    for (let shift = 0n; ; shift += 7n) {
      const b = bytes[at++]
      value |= BigInt(b & 127) << shift
      if (b < 128) return value
    }
  }
  while (at < bytes.length) {
    const tag = Number(read())
    if ((tag & 7) === 0) out.push([tag >> 3, read()])
    else {
      const length = Number(read())
      out.push([tag >> 3, bytes.subarray(at, at + length)])
      at += length
    }
  }
  return out
}

/** One self-signed P-256 certificate, which is also the CA, serves the members and the client. */
function createCertificate(dir) {
  const [key, cert] = [join(dir, 'etcd.key'), join(dir, 'etcd.crt')]
  const options = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=etcd -days 1'.split(' ')
  execFileSync('openssl', [...options, '-addext', 'subjectAltName=IP:127.0.0.1', '-keyout', key, '-out', cert], {
    stdio: 'ignore',
  })
  const flags = ['--', '--peer-'].flatMap((prefix) => [
    `${prefix}cert-file=${cert}`,
    `${prefix}key-file=${key}`,
    `${prefix}trusted-ca-file=${cert}`,
    `${prefix}client-cert-auth`,
  ])
  return { flags, identity: { key: readFileSync(key), cert: readFileSync(cert), ca: readFileSync(cert) } }
}

export const etcdVersion = () => spawnSync('etcd', ['--version'], { encoding: 'utf8' }).stdout?.split('\n')[0] || null

export async function startEtcd(dir) {
  const { flags, identity } = createCertificate(dir)
  const cluster = [0, 1, 2].map((i) => `m${i}=https://127.0.0.1:${BASE_PORT + 2 * i + 1}`).join(',')
  const children = [0, 1, 2].map((i) => {
    const data = join(dir, `etcd${i}`)
    mkdirSync(data, { recursive: true, mode: 0o700 })
    const client = `https://127.0.0.1:${BASE_PORT + 2 * i}`
    const peer = `https://127.0.0.1:${BASE_PORT + 2 * i + 1}`
    const log = openSync(join(dir, `etcd${i}.log`), 'w')
    return spawn(
      'etcd',
      [
        ...['--name', `m${i}`, '--data-dir', data, '--listen-client-urls', client, '--advertise-client-urls', client],
        ...['--listen-peer-urls', peer, '--initial-advertise-peer-urls', peer, '--initial-cluster', cluster],
        ...['--initial-cluster-token', `bench${process.pid}`, '--logger', 'zap', '--log-level', 'warn'],
        ...flags,
      ],
      { stdio: ['ignore', log, log] },
    )
  })
  const status = async (i) => {
    const s = dial(`127.0.0.1:${BASE_PORT + 2 * i}`, identity)
    try {
      const f = fields(await call(s, '/etcdserverpb.Maintenance/Status', Buffer.alloc(0)))
      const own = fields(f.find(([n]) => n === 1)[1]).find(([n]) => n === 2)?.[1] ?? 0n
      return { own, leader: f.find(([n]) => n === 4)?.[1] ?? 0n }
    } finally {
      s.close()
    }
  }
  let leader = -1
  for (let tries = 0; tries < 100 && leader < 0; tries++) {
    await sleep(200)
    for (let i = 0; i < 3; i++)
      try {
        const s = await status(i)
        if (s.leader !== 0n && s.leader === s.own) leader = i
      } catch {
        // Not up yet; asked again until the tries are used up.
      }
  }
  const stop = async () => {
    for (const c of children) {
      if (c.exitCode !== null) continue
      const gone = new Promise((resolve) => c.once('exit', resolve))
      c.kill('SIGTERM')
      await Promise.race([gone, sleep(5000)])
      if (c.exitCode === null && c.signalCode === null) c.kill('SIGKILL')
    }
  }
  if (leader < 0) {
    await stop()
    throw new Error(`etcd has no leader after 20 s; its logs are in ${dir}`)
  }
  return {
    stop,
    load({ bytes, ...options }) {
      const value = field(2, Buffer.alloc(bytes, 'x'))
      const key = (n) => field(1, Buffer.from(`k/${String(n % 100_000).padStart(8, '0')}`))
      const message = (n) => Buffer.concat([key(n), value])
      const address = `127.0.0.1:${BASE_PORT + 2 * leader}`
      return load({ ...options, address, identity, path: '/etcdserverpb.KV/Put', message })
    },
  }
}
