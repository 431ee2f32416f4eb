// The stacks of swarm-import.soak.ts. They use dnsrr and host-mode ports, since dockerd needs IPVS for anything else.
import { mkdirSync, writeFileSync } from 'node:fs'
import { REGISTRY } from './swarm-lab.js'

export const SECRET = 'correct horse battery staple'
export const PORTS = { ledger: 8001, global: 8002, wordpress: 8003 } as const

/** Both ledgers answer `add?N` with N once the row is on disk, and `list` with all rows. */
const LEDGER = `#!/bin/sh
printf '\\r\\n'
case $SCRIPT_NAME in
*/add) echo $QUERY_STRING >>/data/rows && sync /data/rows &&
  echo $QUERY_STRING | dd of=/data/large bs=1k seek=$QUERY_STRING conv=notrunc 2>/dev/null && echo $QUERY_STRING ;;
*/secret) cat /run/secrets/token ;;
*) cat /data/rows ;;
esac
`

const WORDPRESS_LEDGER = `<?php
$db = new mysqli('db', 'wp', trim(file_get_contents('/run/secrets/db_password')), 'wp');
$db->query('CREATE TABLE IF NOT EXISTS ledger (n INT PRIMARY KEY)');
$n = (int) ($_SERVER['QUERY_STRING'] ?? 0);
if (str_contains($_SERVER['REQUEST_URI'], 'add')) { $db->query("INSERT INTO ledger VALUES ($n)"); echo $n; }
elseif (str_contains($_SERVER['REQUEST_URI'], 'site')) echo file_get_contents('http://wp/wp-admin/install.php');
else foreach ($db->query('SELECT n FROM ledger') as $row) echo $row['n'], "\\n";
`

const hostPort = (published: number): object[] => [{ target: 80, published, mode: 'host' }]
const dnsrr = { endpoint_mode: 'dnsrr' }

/** Writes app.yaml and wordpress.yaml, which extends the WordPress stack. */
export function writeStacks(directory: string, engine: 'docker' | 'shoal' = 'docker'): void {
  const image = `${REGISTRY}/busybox:1`
  const serve = { image, init: true, command: 'httpd -f -h /www' }
  const script = (name: string): object => ({ source: 'ledger', target: `/www/cgi-bin/${name}`, mode: 0o555 })
  const app = {
    services: {
      ledger: {
        ...serve,
        ports: hostPort(PORTS.ledger),
        volumes: ['data:/data'],
        secrets: ['token'],
        configs: [script('add'), script('list'), script('secret')],
        networks: ['default', 'shared'],
        deploy: { ...dnsrr, restart_policy: { condition: 'on-failure' } },
      },
      agent: {
        ...serve,
        ports: hostPort(PORTS.global),
        volumes: ['own:/www'],
        deploy: { ...dnsrr, mode: 'global' },
      },
      // As in the stack file of Portainer's agent.
      portainer: {
        ...serve,
        volumes: ['/var/run/docker.sock:/var/run/docker.sock', `/var/lib/${engine}/volumes:/var/lib/docker/volumes`],
        networks: ['shared'],
        deploy: { ...dnsrr, mode: 'global', placement: { constraints: ['node.platform.os == linux'] } },
      },
      placed: {
        ...serve,
        command: 'sleep 1d',
        deploy: { ...dnsrr, placement: { constraints: ['node.labels.zone==b', 'engine.labels.rack==h2'] } },
      },
      job: {
        image,
        command: ['sh', '-c', 'echo ran >>/out/job-runs'],
        volumes: [`${directory}:/out`],
        deploy: { ...dnsrr, mode: 'replicated-job' },
      },
    },
    networks: { shared: { external: true } },
    volumes: { data: {}, own: {} },
    secrets: { token: { file: './token' } },
    configs: { ledger: { file: './ledger.sh' } },
  }
  const wordpress = {
    services: {
      ...Object.fromEntries(['db', 'wp', 'files', 'chat', 'rpc'].map((name) => [name, { deploy: dnsrr }])),
      ledger: {
        image: 'local.invalid/wp:1',
        init: true,
        stop_signal: 'SIGTERM',
        command: 'php -S 0.0.0.0:80 /ledger.php',
        healthcheck: { disable: true },
        ports: hostPort(PORTS.wordpress),
        secrets: ['db_password'],
        configs: [{ source: 'ledger', target: '/ledger.php' }],
        deploy: dnsrr,
      },
    },
    configs: { ledger: { file: `${directory}/ledger.php` } },
  }
  mkdirSync(directory, { recursive: true })
  const files = {
    'app.yaml': JSON.stringify(app),
    'wordpress.yaml': JSON.stringify(wordpress),
    'ledger.sh': LEDGER,
    'ledger.php': WORDPRESS_LEDGER,
    token: SECRET,
  }
  for (const [name, text] of Object.entries(files)) writeFileSync(`${directory}/${name}`, text)
}
