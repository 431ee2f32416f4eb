// The steps of `npm run soak -- readme`. The commands and their expected output are read from README.md.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { netnsPath } from '../../src/lab/kernel.js'
import { fits } from '../docs/expected-output.js'
import { readPage } from '../docs/pages.js'
import { type CloudHost, HOSTS, ROUTER_NETNS, SERVICES } from './cloud-network.js'
import type { Laptop } from './laptop.js'
import { Machine } from './machine.js'

export interface Step {
  readonly name: string
  readonly run: () => Promise<unknown>
}

const VERSION: string = JSON.parse(readFileSync('package.json', 'utf8')).version
const NEXT_VERSION = VERSION.replace(/\d+$/, (patch) => `${Number(patch) + 1}`)
const DOMAIN = 'shop.example.com'
/** The limit for a boot, or for a command on a host. */
const HOST_SECONDS = 1800
/** The start of a request to a host's own daemon. The path follows it. */
const API = 'curl -fsS --unix-socket /run/shoal/shoal.sock http://localhost'

/** The flags that are added to the README's commands, for the test's CA. */
const ADDED_FLAGS = {
  'shoal gateway enable': `--acme https://${SERVICES}:14000/dir --acme-ca ~/../acme.crt`,
}

/** Writes a project with the mounts that the README shows. Its image is built, so that it needs no registry. */
const CREATE_PROJECT = `mkdir -p shop/{image,site,uploads}; cd shop
echo Welcome >site/index.html; echo first >uploads/first; echo PORT=80 >.env
cp /bin/busybox image/; printf 'FROM scratch\\nCOPY busybox /bin/\\n' >image/Dockerfile
cat >compose.yaml <<'EOF'
services:
  web:
    build: image
    init: true
    restart: always
    command: busybox httpd -f -p $PORT -h /usr/share/nginx/html
    volumes: ['./site:/usr/share/nginx/html:ro', './uploads:/uploads']
EOF`

/** All steps in their order. The second one replaces the content of `machines`. */
export function steps(laptop: Laptop, machines: Machine[]): Step[] {
  const upgrade = `shoal swarm upgrade --package ../packages/shoal_${NEXT_VERSION}_amd64.deb`
  const stepsAfter = ({ name }: Step): Step[] => {
    if (name.startsWith('shoal swarm create'))
      return [{ name: 'lengthen the timeouts', run: () => lengthenTimeouts(laptop, machines[0]!) }]
    if (name.startsWith('shoal node add'))
      return [{ name: 'restart the new managers', run: () => applyRaftSettings(machines.slice(1)) }]
    return []
  }
  return [
    { name: 'build the packages', run: async () => buildPackages(join(laptop.dir, 'packages')) },
    { name: 'boot fresh hosts', run: () => bootHosts(laptop, machines) },
    { name: 'prepare the laptop and DNS', run: () => prepareLaptop(laptop) },
    ...readmeSteps(laptop).flatMap((step) => [step, ...stepsAfter(step)]),
    { name: 'check the cluster', run: () => checkCluster(laptop) },
    { name: 'upgrade', run: () => changeVersion(laptop, machines, upgrade, NEXT_VERSION) },
    { name: 'roll back', run: () => changeVersion(laptop, machines, 'shoal swarm upgrade --rollback', VERSION) },
    { name: 'check the cluster again', run: () => checkCluster(laptop) },
  ]
}

function buildPackages(out: string): void {
  // Emulated machines take minutes for xz.
  const formats = ['--format=deb', '--format=cli', '--compression=gzip', '--level=1']
  const versions = [`--version=${VERSION}`, `--version=${NEXT_VERSION}`]
  execFileSync(process.execPath, ['scripts/package.mjs', ...formats, ...versions, '--out', out], { stdio: 'inherit' })
}

async function bootHosts(laptop: Laptop, machines: Machine[]): Promise<void> {
  for (const machine of machines.splice(0)) await machine.close()
  const publicKey = await laptop.createUser()
  const boot = async (host: CloudHost): Promise<Machine> => {
    const machine = await Machine.boot({
      kernel: host.suite,
      root: `${host.suite}-server`,
      cpus: 1,
      // Less to emulate: no AVX, no zeroing of kernel allocations, and the same addresses in each process.
      emulatedCpu: 'Westmere',
      kernelParameters: 'init_on_alloc=0 norandmaps',
      tap: { netns: netnsPath(ROUTER_NETNS), name: host.name },
      bootSeconds: HOST_SECONDS,
    })
    machines.push(machine)
    await machine.ok(provisionScript(host, publicKey), HOST_SECONDS)
    return machine
  }
  // They were added in the order in which they came up.
  machines.splice(0, HOSTS.length, ...(await Promise.all(HOSTS.map(boot))))
}

/** The script that configures a host as a provider does, and mounts the NFS export that the README asks for. */
const provisionScript = (host: CloudHost, publicKey: string): string => `set -e
echo ${host.name} | tee /etc/hostname >/proc/sys/kernel/hostname
printf '127.0.0.1 localhost\\n127.0.1.1 ${host.name}\\n' >/etc/hosts
echo 'nameserver ${SERVICES}' >/etc/resolv.conf
echo 'deb [trusted=yes] http://${SERVICES}/${host.suite} ./' >/etc/apt/sources.list
mkdir -p /root/.ssh /mnt/backups
echo '${publicKey}' >/root/.ssh/authorized_keys
rm /etc/systemd/network/*
printf '[Match]\\nName=eth0\\n[Network]\\nAddress=${host.privateAddress}/24\\nGateway=${host.gateway}\\nIPv6AcceptRA=no\\n' >/etc/systemd/network/eth0.network
networkctl reload
until ip route | grep -q default; do sleep 1; done
mount -t nfs4 -o vers=4.1,addr=${SERVICES} ${SERVICES}:/backups /mnt/backups
systemctl start ssh
echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/unsafe-io
# A pause of the machine would look like a hung service.
systemctl service-watchdogs no`

async function prepareLaptop(laptop: Laptop): Promise<void> {
  await laptop.run(`cp ../packages/shoal{-cli-${VERSION}.tgz,_${VERSION}_amd64.deb} .`)
  await laptop.run(CREATE_PROJECT)
  await laptop.run(`curl -fsS --cacert ../acme.crt -o root.pem https://${SERVICES}:15000/roots/0`)
  const record = JSON.stringify({ host: DOMAIN, addresses: [HOSTS[0]!.publicAddress] })
  await laptop.run(`curl -fsS -d '${record}' http://${SERVICES}:8055/add-a`)
}

/** A step for each of the laptop's commands before the README's first subheading. */
function readmeSteps(laptop: Laptop): Step[] {
  const { blocks, titles } = readPage('README.md')
  return blocks
    .filter((block) => block.section === titles[0])
    .flatMap((block) => block.text.split(block.language === 'console' ? /^\$ /m : '\n'))
    .filter((entry) => /^(npm install|shoal) /.test(entry))
    .map((entry) => {
      const [line, ...lines] = entry.trim().split('\n')
      const name = line!.replace(/ +#.*/, '')
      // This project prints further lines, such as those of its build.
      const expected = ['...', ...lines.flatMap((text) => (text === '...' ? [] : [text, '...']))].join('\n')
      const flags = Object.entries(ADDED_FLAGS).find(([command]) => name.startsWith(command))?.[1] ?? ''
      const needsPackages = /^(npm|shoal swarm|shoal node) /.test(name)
      const run = async (): Promise<void> => {
        const output = await laptop.run(`${needsPackages ? '' : 'cd shop; '}${name} ${flags}`)
        assert.ok(fits(expected, output), `the README shows other output:\n${expected}`)
      }
      return { name, run }
    })
}

/**
 * Sets the heartbeat period to 30 s and Raft's election timeout to 20 s. Three emulated managers on two cores keep no
 * leader with the default of 1 s.
 */
async function lengthenTimeouts(laptop: Laptop, manager: Machine): Promise<void> {
  await laptop.run('shoal swarm update --dispatcher-heartbeat 30s')
  const { Spec, Version } = JSON.parse(await manager.ok(`${API}/swarm`))
  const spec = JSON.stringify({ ...Spec, Raft: { ...Spec.Raft, HeartbeatTick: 5, ElectionTick: 200 } })
  await manager.ok(`${API}/swarm/update?version=${Version.Index} --json '${spec}'`)
  await applyRaftSettings([manager])
}

/** Restarts the managers' daemons, since they read the election timeout only at the start. */
async function applyRaftSettings(managers: Machine[]): Promise<void> {
  const onAll = (script: string): Promise<unknown> => Promise.all(managers.map((m) => m.ok(script, HOST_SECONDS)))
  await onAll(`until grep -q '"electionTick":200' /var/lib/shoal/swarm/raft-settings.json; do sleep 5; done`)
  await onAll(`systemctl restart shoald && until ${API}/swarm 2>/dev/null; do sleep 5; done`)
}

/** The command that gets the application's page by HTTPS from an address. */
const request = (address: string): string =>
  `curl -fsS -m 60 --cacert root.pem --resolve ${DOMAIN}:443:${address} https://${DOMAIN}/`

async function checkCluster(laptop: Laptop): Promise<void> {
  const nodes = await laptop.run(`docker node ls --format '{{.Hostname}} {{.Status}} {{.ManagerStatus}}'`)
  assert.equal(nodes.replace('Leader', 'Reachable'), HOSTS.map((host) => `${host.name} Ready Reachable`).join('\n'))
  for (const { publicAddress } of HOSTS)
    assert.match(
      await laptop.run(`${request(publicAddress)} --retry 30 --retry-delay 5 --retry-all-errors`),
      /Welcome$/,
    )
  assert.equal(await laptop.run('shoal exec shop_web.1 busybox cat /uploads/first'), 'first')
  await laptop.run('shoal backup run')
  assert.match(await laptop.run('for _ in {1..20}; do shoal status && break; sleep 15; done'), /No problems found/)
}

/**
 * Runs an upgrade or a rollback while a client uses all gateways. No request may fail, no container may restart,
 * and edited settings must remain.
 */
async function changeVersion(laptop: Laptop, machines: Machine[], command: string, version: string): Promise<void> {
  const onHosts = (script: string): Promise<string[]> => Promise.all(machines.map((machine) => machine.ok(script)))
  const webProcesses = (): Promise<string[]> => onHosts(`pgrep -f '^busybox httpd' || true`)
  const before = await webProcesses()
  assert.ok(before.some(Boolean), 'no host runs the application')
  await onHosts(`sed -i 's/"7d"/"8d"/' /etc/shoal/daemon.json`)
  const addresses = HOSTS.map((host) => host.publicAddress).join(' ')
  await laptop.run(`touch running; trap 'rm running; wait' EXIT
while [ -e running ]; do for address in ${addresses}; do
  ${request('$address')} || echo "$(date +%T) $address"; sleep 3
done; done >responses 2>&1 &
${command}`)
  for (const installed of await onHosts(`dpkg-query -W -f '\${Version} \${db:Status-Status}' shoal`))
    assert.equal(installed, `${version} installed`)
  for (const headers of await onHosts(`${API}/_ping --include`))
    assert.ok(headers.includes(`Shoal/${version} `), headers)
  await onHosts(`grep '"8d"' /etc/shoal/daemon.json`)
  assert.deepEqual(await webProcesses(), before)
  assert.match(await laptop.run('uniq -c responses'), /^\d+ Welcome$/)
}
