import type { NodeJson } from '../../common/api/node.js'
import { commaFields } from '../../common/comma-fields.js'
import { readPemFile } from '../../common/file-text.js'
import { type Int64, incrementUint64 } from '../../common/int64.js'
import type { Api } from '../api.js'
import { type Cli, type Command, collect, Exit } from '../command.js'
import { duration64 } from '../int64-flags.js'
import {
  DOWN_NODE_TIMEOUT_MS,
  downText,
  hostnameOf,
  isDown,
  NOTICE_DELAY_MS,
  nameList,
  type Poller,
  pollerFor,
  Stopwatch,
} from '../polling.js'

export interface SwarmJson {
  Version: { Index: number }
  Spec: { CAConfig?: Record<string, unknown> }
  TLSInfo: { TrustRoot: string; CertIssuerPublicKey: string }
  RootRotationInProgress: boolean
}

interface CaFlags {
  caCert?: string
  caKey?: string
  certExpiry?: Int64
  detach?: boolean
  externalCa?: string[]
  quiet?: boolean
  rotate?: boolean
}

const POLL_MS = 200

/** `swarm ca` shows the root certificate or replaces it. */
export function registerCa(parent: Command, cli: Cli): void {
  parent
    .command('ca')
    .description('Display and rotate the root CA')
    .option('--ca-cert <file>', 'path to the PEM-formatted root CA certificate to use for the new cluster')
    .option('--ca-key <file>', 'path to the PEM-formatted root CA key to use for the new cluster')
    .option('--cert-expiry <duration>', 'validity period for node certificates', duration64)
    .option('-d, --detach', 'exit immediately instead of waiting for the root rotation to converge')
    .option('--external-ca <spec>', 'specifications of one or more certificate signing endpoints', collect)
    .option('-q, --quiet', 'suppress progress output')
    .option('--rotate', 'rotate the swarm CA')
    .action(async (f: CaFlags) => {
      const api = await cli.api()
      const swarm = await api.get<SwarmJson>('/swarm')
      if (!f.rotate) {
        const asked = Object.entries(f).find(([k, v]) => v !== undefined && k !== 'quiet')
        if (asked)
          throw new Exit(
            1,
            `\`--${asked[0].replace(/[A-Z]/g, (c) => `-${c.toLowerCase()}`)}\` flag requires the \`--rotate\` flag to update the CA`,
          )
        return cli.out(`${swarm.TLSInfo.TrustRoot.trimEnd()}\n`)
      }
      await requestRotation(api, swarm, f)
      if (f.detach) return
      cli.out(`${(await waitForRotation(pollerFor(api, cli), f.quiet ?? false)).trimEnd()}\n`)
    })
}

export async function requestRotation(api: Api, swarm: SwarmJson, f: CaFlags): Promise<void> {
  const config: Record<string, unknown> = { ...swarm.Spec.CAConfig }
  if (f.certExpiry !== undefined) config.NodeCertExpiry = f.certExpiry
  if (f.externalCa) config.ExternalCAs = f.externalCa.map(externalCa)
  if (f.caKey && !f.caCert) throw new Exit(1, 'the --ca-key flag requires that a --ca-cert flag be provided as well')
  // Without a certificate from the user, a higher number makes the managers create one.
  if (f.caCert) {
    config.SigningCACert = readPemFile(f.caCert)
    config.SigningCAKey = f.caKey ? readPemFile(f.caKey) : ''
  } else {
    config.SigningCACert = ''
    config.SigningCAKey = ''
    config.ForceRotate = incrementUint64((config.ForceRotate ?? 0) as Int64)
  }
  await api.post('/swarm/update', {
    query: { version: swarm.Version.Index },
    body: { ...swarm.Spec, CAConfig: config },
  })
}

/**
 * Reads the value of --external-ca: protocol=cfssl,url=URL[,cacert=FILE].
 *
 * @throws Exit if it has another form
 */
export function externalCa(text: string): {
  Protocol: string
  URL: string
  CACert: string
  Options: Record<string, string>
} {
  const parts = Object.fromEntries(
    commaFields(text).map((p) => [p.slice(0, p.indexOf('=')).toLowerCase(), p.slice(p.indexOf('=') + 1)]),
  )
  const { protocol, url, cacert, ...Options } = parts as Record<string, string>
  if (!protocol || !url)
    throw new Exit(
      125,
      `invalid argument "${text}" for "--external-ca" flag: the external-ca option needs protocol= and url= parameters`,
    )
  if (protocol.toLowerCase() !== 'cfssl')
    throw new Exit(
      125,
      `invalid argument "${text}" for "--external-ca" flag: unrecognized external CA protocol ${protocol}`,
    )
  return { Protocol: 'cfssl', URL: url, CACert: cacert ? readPemFile(cacert) : '', Options }
}

/**
 * Waits until every node has a certificate from the new root and trusts only that, and returns that root.
 *
 * @throws Exit if only nodes that stay down are left
 */
export async function waitForRotation(poller: Poller, quiet: boolean): Promise<string> {
  const { clock } = poller
  const stalled = new Stopwatch()
  for (let shown = ''; ; await clock.sleep(POLL_MS)) {
    const { TLSInfo, RootRotationInProgress } = await poller.get<SwarmJson>('/swarm')
    const nodes = await poller.get<NodeJson[]>('/nodes')
    // The swarm shows the old root until the rotation is complete. A node that has renewed has both roots.
    const withOldCertificate = nodes.filter(
      ({ Description: { TLSInfo: own } }) =>
        RootRotationInProgress &&
        own?.CertIssuerPublicKey === TLSInfo.CertIssuerPublicKey &&
        own?.TrustRoot === TLSInfo.TrustRoot,
    )
    const trusting = nodes.filter(
      (n) => !RootRotationInProgress && n.Description.TLSInfo?.TrustRoot === TLSInfo.TrustRoot,
    )
    // Then nodes drop the old root. One that is down does so when it returns.
    const remaining = RootRotationInProgress
      ? withOldCertificate
      : nodes.filter((n) => n.Description.TLSInfo?.TrustRoot && !trusting.includes(n) && !isDown(n))
    const names = nameList(remaining.map((n) => `${hostnameOf(n)}${isDown(n) ? ' (down)' : ''}`))
    const stalledMs = stalled.elapsedMs(names, clock.monotonic())
    const text = [
      `  rotated TLS certificates:  ${nodes.length - withOldCertificate.length}/${nodes.length} nodes`,
      `  rotated CA certificates:   ${trusting.length}/${nodes.length} nodes`,
      ...(stalledMs >= NOTICE_DELAY_MS ? [`  waiting for ${names}`] : []),
    ].join('\n')
    if (!quiet && text !== shown) poller.notify(text)
    shown = text
    if (!RootRotationInProgress && remaining.length === 0) return TLSInfo.TrustRoot
    if (!RootRotationInProgress && stalledMs >= DOWN_NODE_TIMEOUT_MS) {
      poller.notify(`WARNING: the old root CA is still trusted by ${names}: see shoal info there`)
      return TLSInfo.TrustRoot
    }
    if (stalledMs >= DOWN_NODE_TIMEOUT_MS && remaining.every(isDown))
      throw new Exit(
        1,
        `the rotation is not complete, because ${downText(remaining)}. It goes on when the node returns, or after: shoal node rm NODE`,
      )
  }
}
