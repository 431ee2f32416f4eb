import { X509Certificate } from 'node:crypto'
import type { Node } from '#proto'
import type { InspectedNodeJson, NodeCertificateJson } from '../../common/api/node.js'
import { rfc3339 } from '../../common/index.js'
import { nodeJson } from './swarm.js'

/** A node with its certificate. Lists leave that out, since they would have to parse one for each node. */
export const inspectedNodeJson = (node: Node): InspectedNodeJson => ({
  ...nodeJson(node),
  ...(node.certificate.length > 0 && { Certificate: certificateJson(new X509Certificate(node.certificate)) }),
})

const certificateJson = (certificate: X509Certificate): NodeCertificateJson => ({
  Subject: distinguishedName(certificate.subject),
  Role: /^OU=swarm-(.*)$/m.exec(certificate.subject)?.[1] ?? '',
  Issuer: distinguishedName(certificate.issuer),
  SerialNumber: certificate.serialNumber,
  NotBefore: rfc3339(certificate.validFromDate.getTime()),
  NotAfter: rfc3339(certificate.validToDate.getTime()),
})

/** Node.js has a line for each attribute, and no text for an empty name. */
const distinguishedName = (lines: string | undefined): string => lines?.replaceAll('\n', ', ') ?? ''
