// The README's application, and the checks that it works.
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { systemClock } from '../../src/common/index.js'
import { DOMAIN, HOSTS } from './cloud-network.js'
import type { Laptop } from './laptop.js'
import type { Machine } from './machine.js'
import type { ReadmeContext } from './readme-context.js'
import { type ClientRequest, isAcknowledgedWrite, summarize } from './traffic.js'

/**
 * Writes a project with the mounts that the README shows. Its image is built, so that it needs no registry, and `db` stands in for PostgreSQL.
 * `/cgi-bin/write?N` appends N to a file and answers after fsync, and `/writes` is that file.
 */
export const CREATE_PROJECT = `mkdir -p shop/{image/www/cgi-bin,site,uploads}; cd shop
echo Welcome >site/index.html; echo first >uploads/first; echo PORT=80 >.env
mkdir image/bin; cp /bin/busybox image/bin/; ln -s busybox image/bin/sh
printf '#!/bin/sh\\necho rows\\n' >image/bin/pg_dumpall; chmod +x image/bin/pg_dumpall
printf 'FROM scratch\\nCOPY bin /bin/\\nCOPY www /www\\n' >image/Dockerfile
ln -s /usr/share/nginx/html/index.html /uploads/writes image/www/
cat >image/www/cgi-bin/write <<'EOF'
#!/bin/busybox sh
echo "$QUERY_STRING" >>/uploads/writes && /bin/busybox sync /uploads/writes && printf 'Content-Type: text/plain\\r\\n\\r\\nstored\\n'
EOF
chmod +x image/www/cgi-bin/write
cat >compose.yaml <<'EOF'
services:
  web:
    build: image
    init: true
    restart: always
    command: busybox httpd -f -p $PORT -h /www
    ports: ['8080:80']
    volumes: ['./site:/usr/share/nginx/html:ro', './uploads:/uploads']
  db:
    build: image
    init: true
    restart: always
    command: busybox sleep 1d
    volumes: ['db:/var/lib/postgresql/data']
volumes:
  db:
EOF`

/** Gets a file of the application by HTTPS from an address, with retries. */
export const fetchFile = (laptop: Laptop, address: string, path: string): Promise<string> =>
  laptop.run(
    `curl -fs -m 60 --retry 60 --retry-delay 2 --retry-all-errors --cacert root.pem --resolve ${DOMAIN}:443:${address} https://${DOMAIN}${path}`,
    { isQuiet: true },
  )

/** The process ID of the web server on each machine; "" where it does not run. */
export const webProcesses = (machines: readonly Machine[]): Promise<string[]> =>
  Promise.all(machines.map((machine) => machine.ok(`pgrep -of '^busybox httpd' || true`)))

/** Waits for the domain's certificate, and starts the client. */
export async function startTraffic({ laptop, traffic }: ReadmeContext): Promise<void> {
  assert.equal(await fetchFile(laptop, HOSTS[0]!.publicAddress, '/'), 'Welcome')
  traffic.start(join(laptop.home, 'root.pem'))
  await waitFor('a write', 60, () => traffic.requests.some(isAcknowledgedWrite))
}

/** Checks the nodes, all gateways, the data and the status. */
export async function checkCluster(context: ReadmeContext): Promise<void> {
  const { laptop } = context
  const nodes = await laptop.run(
    `docker --context swarm node ls --format '{{.Hostname}} {{.Status}} {{.ManagerStatus}}'`,
  )
  assert.equal(nodes.replace('Leader', 'Reachable'), HOSTS.map((host) => `${host.name} Ready Reachable`).join('\n'))
  await waitForAllGateways(context)
  assert.equal(await laptop.run('shoal exec shop_web.1 busybox cat /uploads/first'), 'first')
  assert.deepEqual(await lostWrites(context, HOSTS[0]!.publicAddress), [])
  assert.match(await laptop.run('for _ in {1..20}; do shoal status && break; sleep 15; done'), /No problems found/)
}

/** The acknowledged writes that the application, asked at `address`, does not have. */
export async function lostWrites({ laptop, traffic }: ReadmeContext, address: string): Promise<ClientRequest[]> {
  const acknowledged = traffic.requests.filter(isAcknowledgedWrite)
  const stored = new Set((await fetchFile(laptop, address, '/writes')).split('\n').map(Number))
  return acknowledged.filter((write) => !stored.has(write.line!))
}

/** Waits until the client has written, and has read from every host. */
export function waitForAllGateways({ traffic }: ReadmeContext): Promise<void> {
  const beganMs = systemClock.now()
  return waitFor('a write, and a response from every host', 120, () => {
    const served = traffic.since(beganMs).filter((r) => r.error === null)
    return (
      served.some(isAcknowledgedWrite) && HOSTS.every((host) => served.some((r) => r.address === host.publicAddress))
    )
  })
}

/** Runs an action during which no request may fail, and the web server may not restart. */
export async function withoutInterruption(context: ReadmeContext, action: () => Promise<unknown>): Promise<void> {
  const before = await webProcesses(context.machines)
  assert.ok(before.some(Boolean), 'no host runs the application')
  await waitForAllGateways(context)
  const beganMs = systemClock.now()
  await action()
  await waitForAllGateways(context)
  const requests = context.traffic.since(beganMs)
  assert.ok(
    requests.every((r) => r.error === null),
    summarize(requests),
  )
  assert.deepEqual(await webProcesses(context.machines), before)
}

export async function waitFor(what: string, seconds: number, isDone: () => boolean | Promise<boolean>): Promise<void> {
  const endMs = systemClock.monotonic() + seconds * 1000
  while (!(await isDone())) {
    assert.ok(systemClock.monotonic() < endMs, `timed out after ${seconds} s: ${what}`)
    await sleep(1000)
  }
}
