// The checks of a TLS handshake, on real certificates.
import { X509Certificate } from 'node:crypto'

const split = (pem: string): string[] => pem.match(/-----BEGIN[^-]+-----[^-]+-----END[^-]+-----/g) ?? []

export class Tls {
  readonly #chains = new Map<string, Chain>()

  chainOf(pem: string): Chain {
    if (!this.#chains.has(pem)) this.#chains.set(pem, new Chain(split(pem).map((one) => new X509Certificate(one))))
    return this.#chains.get(pem)!
  }

  accepts(verifier: { readonly ca: string; readonly nowMs: number }, cert: string): boolean {
    const chain = this.chainOf(cert)
    return chain.isValidAt(verifier.nowMs) && verifier.nowMs < chain.trustedUntilMs(this.chainOf(verifier.ca))
  }
}

class Chain {
  /** As Node.js shows it to a server. */
  readonly peerCertificate: ReturnType<X509Certificate['toLegacyObject']>
  readonly #verified = new Map<Chain, number>()

  constructor(readonly certificates: readonly X509Certificate[]) {
    this.peerCertificate = certificates[0]!.toLegacyObject()
  }

  isValidAt(nowMs: number): boolean {
    return Date.parse(this.peerCertificate.valid_from) <= nowMs && nowMs < Date.parse(this.peerCertificate.valid_to)
  }

  /** When the last of the roots that it leads to expires; 0 if there is none. */
  trustedUntilMs(roots: Chain): number {
    const until = ([first, ...rest]: readonly X509Certificate[]): number => {
      const issuers = roots.certificates.filter((root) => first!.verify(root.publicKey))
      if (issuers.length > 0) return Math.max(...issuers.map(({ validTo }) => Date.parse(validTo)))
      return rest.length > 0 && first!.verify(rest[0]!.publicKey) ? until(rest) : 0
    }
    if (!this.#verified.has(roots)) this.#verified.set(roots, until(this.certificates))
    return this.#verified.get(roots)!
  }
}
