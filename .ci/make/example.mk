# The steps of `make example`.

SHOP := examples/shop
# Prints the command $(1) as a user would type it, and runs it in the shop's folder with .venv activated.
IN_SHOP = printf '\n%s\n' "\$$ $(1)" && (source .venv/bin/activate && cd $(SHOP) && $(1))
SKEW_SHOP = swarm-rollout skew compose.yml --image shop:$(1) --run 'pytest tests'

# An error also exits with 1, so the report must confirm that the release was tested.
example-breaking: example-images
	@rm -f $(SHOP)/swarm-report/summary.json
	@$(call IN_SHOP,$(call SKEW_SHOP,2)); status=$$?; \
	[ $$status = 1 ] && grep -qs '"over-budget"' $(SHOP)/swarm-report/summary.json \
	  || { echo "skew did not find the break in shop:2 (exit status $$status): see its output above" >&2; exit 1; }

# The report has its own folder, so that it does not replace the report of shop:2.
example-corrected: example-images
	@$(call IN_SHOP,$(call SKEW_SHOP,3) --report-dir swarm-report/corrected)

## Build shop:1, shop:2 and shop:3, without a registry.
example-images: environment
	@.venv/bin/python $(SHOP)/build_images.py

.PHONY: example-breaking example-corrected example-images
