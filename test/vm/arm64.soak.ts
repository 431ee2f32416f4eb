// npm run soak -- arm64 PACKAGE.deb [4] [16]: boots the ARM64 package with pages of 4 and of 16 KiB. The emulated machine
// joins a lab's x86-64 host as a worker, so that tasks, packets and snapshots go between both architectures.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { netnsPath } from '../../src/lab/kernel.js'
import { shoal, succeeds } from '../integration/backup-kit.js'
import { call, type LabHost, lab, nodes, running, until } from '../integration/support.js'
import { Machine, make } from './machine.js'

/** By the page size in KiB. */
const KERNELS: Readonly<Record<string, string>> = { 4: 'trixie-arm64', 16: 'trixie-arm64-16k' }
const TIMEOUT_SECONDS = 900
const SLEEP = '/bin/busybox sleep 1d'
const CREATE = 'service create --detach --stop-signal KILL'

const PROJECT = `name: app
x-service: &service
  command: /bin/busybox httpd -f -h /bin
  stop_signal: KILL
  deploy: {mode: global}
services:
  both:
    <<: *service
    image: both
    build: {context: ., platforms: [linux/amd64, linux/arm64]}
  native:
    <<: *service
    image: native
    build: .
`

const passed = (what: string): boolean => process.stdout.write(`ok: ${what} (at ${Math.round(process.uptime())} s)\n`)

/** The checks on a swarm of the lab's host m1 and the machine `arm`. */
class MixedCluster {
  constructor(
    readonly m1: LabHost,
    readonly arm: Machine,
  ) {}

  run(command: string): Promise<string> {
    return succeeds(this.m1, command.split(' '))
  }

  /** Waits for a service's tasks, and returns the ids of their containers by host name. */
  async tasks(service: string, count: number): Promise<Map<string, string>> {
    const tasks = await running(this.m1, service, count, TIMEOUT_SECONDS)
    const names = new Map((await nodes(this.m1)).map(({ ID, Description }) => [ID, Description.Hostname]))
    return new Map(tasks.map(({ NodeID, Status }) => [names.get(NodeID)!, Status.ContainerStatus!.ContainerID]))
  }

  async requireOn(host: string, service: string, count = 1): Promise<string> {
    const tasks = await this.tasks(service, count)
    assert.deepEqual([...tasks.keys()], [host], service)
    return tasks.get(host)!
  }

  /** Runs a script in a container. It is repeated if the emulated daemon is too slow for the manager's timeout. */
  async exec(container: string, script: string): Promise<string> {
    const { status, stdout, stderr } = await until('the node opens a stream', TIMEOUT_SECONDS, async () => {
      const result = await shoal(this.m1, ['exec', container, '/bin/busybox', 'sh', '-ec', script])
      return !result.stderr.includes('did not open a stream') && result
    })
    assert.equal(status, 0, `${script}: ${stderr}`)
    return stdout.trim()
  }

  async join(address: string): Promise<void> {
    await this.arm.ok(`./arm64.sh start ${address}`, TIMEOUT_SECONDS)
    await this.run(`swarm init --advertise-addr ${this.m1.address} --dispatcher-heartbeat 30s`)
    const token = await this.run('swarm join-token -q worker')
    await this.arm.ok(`shoal swarm join --token ${token} ${this.m1.address}:2377`, TIMEOUT_SECONDS)
    await until('arm is ready', TIMEOUT_SECONDS, async () =>
      (await nodes(this.m1)).every((n) => n.Status.State === 'ready'),
    )
    await this.run('node update --label-add shoal.images=trusted arm')
    passed('the ARM64 daemon joins the swarm')
  }

  async deploy(file: string): Promise<void> {
    const { status, stderr } = await shoal(this.m1, ['stack', 'deploy', '--build', '--detach=false', '-c', file, 'app'])
    assert.equal(status, 0, stderr)
    assert.match(stderr, /Image both for linux\/amd64, linux\/arm64 +Built/)
    assert.match(stderr, /native cannot run on the node with linux\/arm64/)
    await this.requireOn('m1', 'app_native')
    passed('a deploy names the architectures of its builds, and a global service skips the other one')
  }

  async overlay(): Promise<void> {
    const tasks = await this.tasks('app_both', 2)
    const onArm = tasks.get('arm')!
    const onM1 = tasks.get('m1')!
    assert.equal(await this.exec(onArm, 'uname -m'), 'aarch64')
    const download = async (client: string, server: string, address: string): Promise<void> =>
      assert.equal(
        await this.exec(client, `timeout 120 wget -qO- http://${address}/busybox | md5sum`),
        await this.exec(server, 'md5sum </bin/busybox'),
      )
    await download(onArm, onM1, 'native')
    await download(onM1, onArm, await this.exec(onArm, 'hostname -i'))
    passed("an overlay network carries a file in each direction, also by a service's name")
  }

  async placement(): Promise<void> {
    await this.arm.ok('./arm64.sh import loaded', TIMEOUT_SECONDS)
    await this.run(`${CREATE} --name by-tag --replicas 2 loaded ${SLEEP}`)
    await this.requireOn('arm', 'by-tag', 2)
    const pinned = await this.run('service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Image}} by-tag')
    await this.run(`${CREATE} --name by-digest --mode global ${pinned} ${SLEEP}`)
    await this.requireOn('arm', 'by-digest')
    await this.run('service rm by-tag by-digest')
    passed('an image that was imported on the ARM64 node runs only there, by tag and by digest')
  }

  /** Waits until the standby has a snapshot that was taken after this call. */
  async untilReplicated(): Promise<void> {
    const began = process.uptime()
    await until('the standby is current', TIMEOUT_SECONDS, async () => {
      await setTimeout(2000)
      const elapsed = process.uptime() - began
      const volume = await call<{ Standby?: { AgeSeconds?: number } }>(
        this.m1.socket,
        'GET',
        '/shoal/volumes/data?size=1',
      )
      return (volume.Standby?.AgeSeconds ?? Infinity) + 2 < elapsed
    })
  }

  async volume(): Promise<void> {
    const mount = 'src=data,dst=/data,volume-label=shoal.size=256M,volume-label=shoal.standby=10s'
    await this.run('node update --availability pause m1')
    await this.run(`${CREATE} --name db --mount ${mount} both ${SLEEP}`)
    const first = await this.requireOn('arm', 'db')
    assert.match(await this.exec(first, 'fallocate -l 300M /data/large 2>&1 || rm /data/large; sync'), /No space left/)
    passed('a sized volume has its limit')
    const checksum = 'cat /data/* | md5sum'
    // Overwrites single blocks within 16 KiB pages, and adds a file that ends within a block.
    const write = `for n in 1 6 11; do dd if=/dev/urandom of=/data/table bs=4k seek=$n count=1 conv=notrunc,fsync; done
      head -c 70001 /dev/urandom >$(mktemp -p /data); ${checksum}`
    await this.exec(first, 'head -c 3000000 /dev/urandom >/data/table')
    await this.run('node update --availability active m1')
    let task = first
    for (const target of ['m1', 'arm']) {
      await this.untilReplicated()
      const written = await this.exec(task, write)
      await this.run(`volume move data ${target}`)
      task = await this.requireOn(target, 'db')
      assert.equal(await this.exec(task, checksum), written)
      passed(`the volume moves to its standby on ${target}`)
    }
    const written = await this.exec(task, write)
    await this.untilReplicated()
    assert.doesNotMatch(await this.arm.ok('dmesg'), /BTRFS (error|critical)|Call trace/)
    await this.arm.close()
    await until('arm is down', TIMEOUT_SECONDS, async () =>
      (await nodes(this.m1)).some((n) => n.Status.State === 'down'),
    )
    await this.run('volume failover --force data')
    assert.equal(await this.exec(await this.requireOn('m1', 'db'), checksum), written)
    passed('the volume fails over to x86-64 with its data')
  }
}

/** Writes a Compose project whose image has the busybox of its architecture. Returns the path of its file. */
function writeProject(dir: string, kernel: string): string {
  mkdirSync(join(dir, 'arm64'), { recursive: true })
  execFileSync('sh', ['-c', 'gzip -dc "$0/initrd" | cpio -id --quiet bin/busybox', kernel], { cwd: join(dir, 'arm64') })
  cpSync('/bin/busybox', join(dir, 'amd64/bin/busybox'))
  writeFileSync(join(dir, 'Dockerfile'), 'FROM scratch\nARG TARGETARCH\nCOPY $TARGETARCH /\n')
  writeFileSync(join(dir, 'compose.yaml'), PROJECT)
  return join(dir, 'compose.yaml')
}

async function check(o: { deb: string; pageKib: string; dir: string }): Promise<void> {
  const kernel = KERNELS[o.pageKib]!
  const project = writeProject(join(o.dir, kernel), await make('kernel.sh', kernel))
  const l = await lab(process.env.LAB_NAME ?? 'sarm', process.env.LAB_SUBNET ?? '10.93.164', 1, 0)
  let arm: Machine | undefined
  try {
    const tap = { netns: netnsPath(l.plan.switchNetns), name: 'tap0' }
    const input = `tuntap add ${tap.name} mode tap\nlink set ${tap.name} master br0 up\n`
    execFileSync('nsenter', [`--net=${tap.netns}`, 'ip', '-batch', '-'], { input })
    arm = await Machine.boot({ kernel, root: o.deb, files: ['test/native/kernel-check.sh'], cpus: 1, tap })
    assert.equal(await arm.ok("awk '/^KernelPageSize/ {print $2; exit}' /proc/self/smaps"), o.pageKib)
    const checks = (await arm.ok('./arm64.sh kernel', TIMEOUT_SECONDS)).match(/^ok: /gm)!
    passed(`${checks.length} kernel tests on Linux ${await arm.ok('uname -rm')} with ${o.pageKib} KiB pages`)
    const cluster = new MixedCluster(l.host('m1'), arm)
    await cluster.join(`${l.plan.subnet}.200`)
    await cluster.deploy(project)
    await cluster.overlay()
    await cluster.placement()
    await cluster.volume()
  } catch (caught) {
    const log = await arm?.ok('dmesg | tail -n 20; tail -n 30 /tmp/shoald.log').catch(String)
    process.stderr.write(`${log}\n${(await shoal(l.host('m1'), ['status'])).stdout}`)
    throw caught
  } finally {
    await arm?.close()
    await l.down()
  }
}

const args = process.argv.slice(2)
const deb = args.find((arg) => arg.endsWith('.deb'))
assert.ok(deb, 'specify a .deb: npm run package -- --arch arm64 --format deb --node FILE builds it')
const sizes = args.filter((arg) => !arg.endsWith('.deb'))
for (const size of sizes) assert.ok(size in KERNELS, `${size}: specify a .deb, or a page size of 4 or 16`)
assert.equal(process.arch, 'x64', 'run this soak on an x86-64 machine')
const dir = mkdtempSync(join(tmpdir(), 'shoal-arm64-'))
try {
  for (const pageKib of sizes.length > 0 ? sizes : Object.keys(KERNELS)) await check({ deb, pageKib, dir })
} finally {
  rmSync(dir, { recursive: true })
}
