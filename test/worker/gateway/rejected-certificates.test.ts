// The host's HAProxy, in namespaces of its own instead of a container, is given certificates that it refuses.

import { type ChildProcess, spawn } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { dirname, join } from 'node:path'
import test from 'ava'
import { GatewayAssignment, ServedDomain } from '#proto'
import { nullLogger, systemClock } from '../../../src/common/index.js'
import { Haproxy, type HaproxyModules, type ProxyRecord } from '../../../src/worker/gateway/haproxy.js'
import { CONFIG_FILE, MASTER_SOCKET, SOCKETS_DIR } from '../../../src/worker/gateway/haproxy-config.js'
import { ProxyFiles } from '../../../src/worker/gateway/proxy-files.js'
import { type TestCertificate, TestCertificates } from '../../support/certificates.js'
import { requireRoot } from '../../support/root.js'
import { run } from '../../support/run.js'
import { requireProgram } from '../../support/skip.js'

const assignment = GatewayAssignment.create({ accountThumbprint: 'thumbprint', healthId: 'health' })

function fakeContainer(): HaproxyModules['container'] & { pid(): number } {
  let child: ChildProcess | null = null
  const stop = async (): Promise<void> => {
    if (child) process.kill(-child.pid!, 'SIGKILL')
    child = null
  }
  return {
    get isRunning() {
      return child?.exitCode === null
    },
    pid: () => child!.pid!,
    async start({ program, configDir, socketsDir }) {
      const script = [
        'ip link set lo up',
        `mount -t tmpfs tmpfs ${dirname(SOCKETS_DIR)}`,
        `mkdir ${SOCKETS_DIR}`,
        `mount --bind ${socketsDir} ${SOCKETS_DIR}`,
        `exec ${program} -W -db -S ${SOCKETS_DIR}/${MASTER_SOCKET} -f ${CONFIG_FILE}`,
      ].join(' && ')
      child = spawn('unshare', ['-nm', 'sh', '-c', script], { cwd: configDir, detached: true, stdio: 'ignore' })
    },
    stop,
    remove: stop,
    waitForExit: () => new Promise(() => {}),
    lastErrors: async () => '',
  }
}

test.serial.before(requireRoot)

test('a domain keeps its certificate while HAProxy refuses the new one, also across daemons', async (t) => {
  t.timeout(180_000)
  const searchPath = [dirname(requireProgram('haproxy'))]
  const certificates = new TestCertificates(t)
  const issue = (key = 'P-256'): TestCertificate => certificates.issue({ altName: 'DNS:a.test,DNS:b.test', key })
  const [first, second, weak, weaker] = [issue(), issue(), issue('rsa:768'), issue('rsa:512')]
  const container = fakeContainer()
  t.teardown(container.stop)
  const mounts = { mount: async () => {}, umount: async () => {} }
  const startDaemon = (): Haproxy => {
    const files = new ProxyFiles<ProxyRecord>(join(certificates.dir, 'gateway'), mounts)
    return new Haproxy({ clock: systemClock, logger: nullLogger, files, container, searchPath, memoryBytes: Infinity })
  }
  let haproxy = startDaemon()
  /** Resolves with the domains whose certificates are reported as refused. */
  const apply = async (byName: Record<string, TestCertificate>, signal = new AbortController().signal) => {
    const domains = Object.entries(byName).map(([name, c]) =>
      ServedDomain.create({ name, https: true, pem: c.cert + c.key }),
    )
    return Object.keys((await haproxy.apply({ assignment, domains, endpoints: [] }, signal))!.rejected).sort()
  }
  const serves = async (name: string, { cert }: TestCertificate): Promise<boolean> => {
    const client = ['openssl', 's_client', '-connect', '127.0.0.1:443', '-servername', name]
    const { stdout } = await run('nsenter', [`--net=/proc/${container.pid()}/ns/net`, ...client])
    return stdout.includes(new X509Certificate(cert).toString())
  }

  t.deepEqual(await apply({ 'a.test': first }), [])
  t.deepEqual(await apply({ 'a.test': weak, 'b.test': weak }), ['a.test', 'b.test'])
  t.true(await serves('a.test', first))
  t.deepEqual(await apply({ 'a.test': weak, 'b.test': second }), ['a.test'])
  t.true((await serves('a.test', first)) && (await serves('b.test', second)))

  // This daemon ends after it has written the next refused certificate, and before it has restored the old one.
  let checks = 0
  const abortsAtSecondCheck = Object.assign(new AbortController().signal, {
    throwIfAborted(): void {
      if (++checks === 2) throw new Error('ended')
    },
  })
  await t.throwsAsync(apply({ 'a.test': weaker }, abortsAtSecondCheck), { message: 'ended' })
  haproxy = startDaemon()
  t.deepEqual(await apply({ 'a.test': weaker }), ['a.test'])
  t.true(await serves('a.test', first))

  t.deepEqual(await apply({ 'a.test': second }), [])
  t.true(await serves('a.test', second))
})
