package testkit

import (
	"os"
	"strings"
)

// IsolateFromClouds changes the environment so that no URL in a test leads to an AWS account, a metadata service or a
// Kubernetes cluster that this machine is set up for. Call it from TestMain.
func IsolateFromClouds() {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "AWS_") || strings.HasPrefix(name, "KUBERNETES_") {
			os.Unsetenv(name)
		}
	}
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_ENDPOINT_URL": "http://127.0.0.1:0", // Nothing can listen on port 0.
		"AWS_CONFIG_FILE":  os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "KUBECONFIG": os.DevNull,
	} {
		os.Setenv(name, value)
	}
}
