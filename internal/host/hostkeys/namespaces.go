package hostkeys

// IsNamespaceKeyring reports whether a key is the keyring of a namespace. Only a namespace with its own seal has one.
func IsNamespaceKeyring(key string) bool {
	folder, rest := SplitNamespace(key)
	return folder != "" && rest == Keyring
}
