/** The service label with the routes of the gateway: NAME[/PATH][:PORT], separated by commas. */
export const DOMAIN_LABEL = 'shoal.domain'
/** Where the certificates come from: acme, internal, none or secret:NAME. */
export const TLS_LABEL = `${DOMAIN_LABEL}.tls`
/** Names that redirect to the service's first domain. */
export const REDIRECT_LABEL = `${DOMAIN_LABEL}.redirect`

/** The entries of such a label. Commas or white space separate them, so that YAML's block scalars work too. */
export const labelEntries = (value: string): string[] => value.split(/[\s,]+/).filter(Boolean)
