# Adds a hook that only upgrades have.
migrate: false
# Upgrades also need an object that the chart does not install.
needsLicense: false
