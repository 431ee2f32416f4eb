/** Whether a host name has the form that an engine gives a container: the first 12 digits of an ID. */
export const isGeneratedHostname = (name: string): boolean => /^[0-9a-f]{12}$/.test(name)
