import 'reflect-metadata'
import { X509Certificate } from 'node:crypto'
import * as x509 from '@peculiar/x509'
import { Agent, request } from 'undici'
import type { CAConfig, ExternalCA } from '#proto'
import type { TlsIdentity } from '../../common/grpc/index.js'
import { connectionFailure, unavailable } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { badSpec } from '../objects/index.js'
import { certificatesOnly, isIssuedBy, type LeafOptions, namesOf, publicKeyOf, unitOf } from './certificates.js'

/** The timeout for an external CA, in ms. Nodes that join or renew their certificate wait for it. */
const REQUEST_TIMEOUT_MS = 10_000
const RESPONSE_BYTES_MAX = 256 * 1024
/** The signing profile for CA certificates, as in Swarm. In cfssl only the profile decides whether a certificate is one. */
const CA_PROFILE = 'CA'
/** The parts of a subject that cfssl takes, besides the common name. */
const NAME_FIELDS = ['C', 'ST', 'L', 'O', 'OU'] as const

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString()
const isSamePem = (a: string, b: string): boolean => certificatesOnly(a) === certificatesOnly(b)
const requestPem = (csr: Uint8Array): string =>
  `${x509.PemConverter.encode(csr as Uint8Array<ArrayBuffer>, 'CERTIFICATE REQUEST')}\n`

interface SignResponse {
  readonly success?: boolean
  readonly result?: { readonly certificate?: unknown } | null
  readonly errors?: readonly { readonly code?: number; readonly message?: string }[] | null
}

interface SignRequest {
  readonly certificate_request: string
  readonly hosts: readonly string[]
  readonly subject: { readonly CN: string; readonly names: readonly Readonly<Record<string, string>>[] }
  /** Absent for the default profile. */
  readonly profile?: string
  readonly extensions?: readonly { readonly id: string; readonly critical: boolean; readonly value: string }[]
}

/** The external CAs for a root (PEM). One that is configured without a root issues for the current one. */
export const issuersFor = (ca: CAConfig | null | undefined, root: string): readonly ExternalCA[] =>
  (ca?.externalCas ?? []).filter((e) => e.caCert.length === 0 || isSamePem(text(e.caCert), root))

/** For a root whose key the cluster does not have. @throws invalid `badSpec` if there is none */
export function requireIssuers(ca: CAConfig | null, root: string): readonly ExternalCA[] {
  const issuers = issuersFor(ca, root)
  if (issuers.length > 0) return issuers
  throw badSpec(
    'a CA certificate without its key needs an external CA that issues for it: --external-ca protocol=cfssl,url=https://...,cacert=FILE',
  )
}

/** Client for external CAs, which sign the managers' requests through cfssl's API. */
export class ExternalCaClient {
  constructor(private readonly modules: { readonly identity: () => TlsIdentity; readonly logger: Logger }) {}

  /** Gets a node's certificate. The CA decides how long it is valid. */
  async signLeaf(
    issuers: readonly ExternalCA[],
    root: string,
    csr: Uint8Array,
    leaf: Pick<LeafOptions, 'nodeId' | 'clusterId' | 'role'>,
  ): Promise<string> {
    const signRequest: SignRequest = {
      certificate_request: requestPem(csr),
      hosts: namesOf(leaf),
      subject: { CN: leaf.nodeId, names: [{ OU: unitOf(leaf.role), O: leaf.clusterId }] },
    }
    return this.#signWithAny(issuers, root, csr, signRequest, (got) => {
      // Its holder could issue certificates for any node and role.
      if (isCa(got))
        return `it issued a CA certificate for a node: remove ca_constraint and "cert sign" from its default profile, and keep them in the profile "${CA_PROFILE}"`
      const said = new Set(got.subject.split('\n'))
      const wanted = [`CN=${leaf.nodeId}`, `OU=${unitOf(leaf.role)}`, `O=${leaf.clusterId}`]
      const missing = wanted.find((part) => !said.has(part))
      return missing
        ? `its certificate does not contain ${missing}: let its profile take the subject of the request`
        : ''
    })
  }

  /** Gets the next root signed by the present one, for nodes that trust only that. */
  async crossSign(issuers: readonly ExternalCA[], root: string, next: string, csr: Uint8Array): Promise<string> {
    const subject = new x509.X509Certificate(next)
    const constraints = subject.getExtension(x509.BasicConstraintsExtension)!
    const signRequest: SignRequest = {
      certificate_request: requestPem(csr),
      hosts: [],
      subject: {
        CN: subject.subjectName.getField('CN')[0] ?? '',
        names: NAME_FIELDS.flatMap((field) => subject.subjectName.getField(field).map((value) => ({ [field]: value }))),
      },
      profile: CA_PROFILE,
      extensions: [
        { id: constraints.type, critical: constraints.critical, value: Buffer.from(constraints.value).toString('hex') },
      ],
    }
    return this.#signWithAny(issuers, root, csr, signRequest, (got) => {
      if (!got.ca)
        return `it did not issue a CA certificate: add a signing profile "${CA_PROFILE}" with the usage "cert sign" and ca_constraint {"is_ca": true}, and leave the default profile as it is`
      // Nodes find the issuer of a certificate by its subject.
      const [issued, wanted] = [got, new X509Certificate(next)].map((c) => c.subject.replaceAll('\n', ', '))
      return issued === wanted ? '' : `it issued a certificate for "${issued}" instead of "${wanted}"`
    })
  }

  async #signWithAny(
    issuers: readonly ExternalCA[],
    root: string,
    csr: Uint8Array,
    signRequest: SignRequest,
    validate: (got: X509Certificate) => string,
  ): Promise<string> {
    const failures: string[] = []
    for (const issuer of issuers)
      try {
        const pem = await this.#requestSignature(issuer, root, signRequest)
        const got = new X509Certificate(pem)
        const why = !(await isIssuedBy(pem, root))
          ? 'its certificate is not signed by the root CA of this cluster'
          : !publicKeyOf(csr).equals(got.publicKey.export({ type: 'spki', format: 'der' }))
            ? 'its certificate is for another key'
            : validate(got)
        if (why === '') return `${pem.trim()}\n`
        failures.push(`${issuer.url}: ${why}`)
      } catch (e) {
        failures.push(`${issuer.url}: ${(e as Error).message}`)
      }
    this.modules.logger.warn('no external CA issued a certificate', { failures })
    throw unavailable('externalCa', `no external CA issued a certificate: ${failures.join('; ')}`)
  }

  async #requestSignature(issuer: ExternalCA, root: string, signRequest: SignRequest): Promise<string> {
    const { key, cert } = this.modules.identity()
    const agent = new Agent({
      connect: { key, cert, ca: [root, ...(issuer.caCert.length > 0 ? [text(issuer.caCert)] : [])] },
      headersTimeout: REQUEST_TIMEOUT_MS,
      bodyTimeout: REQUEST_TIMEOUT_MS,
      maxResponseSize: RESPONSE_BYTES_MAX,
    })
    try {
      const response = await request(issuer.url, {
        method: 'POST',
        dispatcher: agent,
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(signRequest),
        signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
      })
      const body = await response.body.text()
      let answer: SignResponse = {}
      try {
        answer = JSON.parse(body) as SignResponse
      } catch {
        // The status of the answer says enough.
      }
      const certificate = answer.result?.certificate
      if (response.statusCode === 200 && answer.success && typeof certificate === 'string') return certificate
      const said = (answer.errors ?? []).map((x) => x.message ?? `error ${x.code}`).join(', ')
      throw new Error(said || `unexpected status ${response.statusCode}`)
    } catch (e) {
      throw new Error(connectionFailure(e))
    } finally {
      await agent.destroy()
    }
  }
}

/** Node's own test also requires the key usage, which not every TLS library does. */
const isCa = (certificate: X509Certificate): boolean =>
  certificate.ca ||
  new x509.X509Certificate(certificate.toString()).getExtension(x509.BasicConstraintsExtension)?.ca === true
